"""The driver of the Java client's README."""

import re
import subprocess
from pathlib import Path
from xml.etree import ElementTree

from tests.java.projects import JVM_OPTIONS, PACKAGES, imports, shell
from tests.support.tools import ROOT, locked, require

PAGE = "clients/java/README.md"
CLIENT = ROOT / "clients/java/client"
# The report of a unit test has the class path, with the compiled client and its dependencies.
PACKAGE = "example.atoll"
REPORT = CLIENT / f"target/surefire-reports/TEST-{PACKAGE}.JsonTest.xml"
SETTINGS = '.endpoints(System.getenv("ATOLL_ENDPOINT")).timeout(Duration.ofMinutes(1)).build()'

ORDER_ID = 'UUID.nameUUIDFromBytes((user + " " + seen.etag()).getBytes(StandardCharsets.UTF_8))'
MISTAKES: dict[str, tuple[str, str]] = {
    "repeated_purchases": (ORDER_ID, "UUID.nameUUIDFromBytes(user.getBytes(StandardCharsets.UTF_8))"),
    "double_click": ("carts.change(user, add, o -> o.idempotencyKey(click))", "carts.change(user, add)"),
    "changed_cart": (".ifMatch(seen.etag())", ""),
    "interrupted_checkout": (" || e.outcome() == Outcome.UNKNOWN", ""),
    "cart_was_not_empty": ('lines.forEach((line, quantity) -> order.add(orderId + " " + quantity + " " + line))', 'order.add(orderId + " 2 book")'),
    "empty_cart": ("if (lines.isEmpty())", "if (!seen.exists())"),
    "two_customers": ('(user + " " + seen.etag())', "lines.toString()"),
    "quick_start": ("2, UUID.randomUUID().toString())", '2, "click-1")'),
    "logout": (
        "return bucket.touchAndGet(keyOf(id), o -> o.ttl(ttl)).text();",
        "var user = bucket.get(keyOf(id)).text(); user.ifPresent(name -> bucket.put(keyOf(id), name, o -> o.ttl(ttl))); return user;",
    ),
    "invented_session_id": ("touchAndGet(keyOf(id),", "touchAndGet(id,"),
    "session_id_stays_secret": ("keyOf(String id) {", "keyOf(String id) { if (id != null) return id;"),
}


def is_compiled() -> bool:
    sources = [CLIENT / "pom.xml", *(CLIENT / "src/main").rglob("*.java")]
    return REPORT.exists() and all(source.stat().st_mtime <= REPORT.stat().st_mtime for source in sources)


def class_path() -> str:
    """Needs no Maven after clients/java/check."""
    require("javac", "mvn")
    with locked("java-client"):
        if not is_compiled():
            shell("mvn --quiet --batch-mode test -Dtest=JsonTest", CLIENT)
    (entry,) = ElementTree.parse(REPORT).iterfind("properties/property[@name='surefire.test.class.path']")
    return entry.attrib["value"]


def block(text: str, containing: str) -> str:
    blocks: list[str] = re.findall(r"^```java\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
    (found,) = (code for code in blocks if containing in code)
    return found


def definitions(code: str) -> str:
    """Omits the last paragraph, which uses them."""
    return code.rpartition("\n\n")[0]


def build(text: str, folder: Path) -> list[str]:
    quick_start = re.sub(r"\.endpoints\(.*?\.build\(\)", SETTINGS, block(text, "class Store"), count=1, flags=re.DOTALL)
    source = (Path(__file__).parent / "drivers/Driver.java").read_text()
    source = source.replace("// QUICK START", quick_start)
    source = source.replace("// DEFINITIONS", definitions(quick_start) + definitions(block(text, "class Sessions")))
    return compile_driver("Driver", source, folder)


def build_writes(folder: Path) -> list[str]:
    return compile_driver("Writes", (Path(__file__).parent / "drivers/Writes.java").read_text(), folder)


def compile_driver(name: str, source: str, folder: Path) -> list[str]:
    (folder / f"{name}.java").write_text(imports(PACKAGES) + source)
    path = f"{folder}:{class_path()}"
    javac = ["javac", *(f"-J{option}" for option in JVM_OPTIONS), "-encoding", "UTF-8", "-Xlint:all,-path", "-Werror"]
    subprocess.run([*javac, "-cp", path, f"{name}.java"], cwd=folder, check=True)
    return ["java", *JVM_OPTIONS, "-cp", path, name]
