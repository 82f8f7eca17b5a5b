"""The driver of the JavaScript README."""

import re
import shutil
import subprocess
from pathlib import Path

from tests.support.tools import ROOT, require

PAGE = "clients/javascript/README.md"
CLIENT = ROOT / "clients/javascript"
SETTINGS = "endpoints: [process.env.ATOLL_ENDPOINT], timeoutMs: 60_000"

HASHED_KEY = "const keyOf = (id) => createHash('sha256').update(id).digest('hex');"
ID_FORMAT = "/^[0-9a-f-]{36}$/.test(id);"
MISTAKES: dict[str, tuple[str, str]] = {
    # A property that a read does not have is undefined.
    "repeated_purchases": ("${cart.etag}", "${cart.eTag}"),
    "double_click": ("add, { idempotencyKey: clickId }", "add"),
    "changed_cart": ("ifMatch: cart,", "ifMatch: cart.eTag,"),
    "interrupted_checkout": (" || error.outcome === 'unknown'", ""),
    "cart_was_not_empty": ("Object.entries(lines).map(([line, quantity]) => `${orderId} ${quantity} ${line}`)", "[`${orderId} 2 book`]"),
    "empty_cart": ("  if (Object.keys(lines).length === 0) return undefined;\n", ""),
    "two_customers": ("`${user} ${cart.etag}`", "JSON.stringify(lines)"),
    "quick_start": ("2, randomUUID())", "2, 'click-1')"),
    "logout": (
        "await sessions.touchAndGet(keyOf(id), { ttlSeconds: 1800 });",
        "await sessions.get(keyOf(id));\n  if (session.only()) await sessions.put(keyOf(id), { json: session.json() }, { ttlSeconds: 1800 });",
    ),
    "invented_session_id": (f"{ID_FORMAT}\n{HASHED_KEY}", "true;\nconst keyOf = (id) => id;"),
    "session_id_stays_secret": (HASHED_KEY, "const keyOf = (id) => id;"),
}


def definitions(block: str) -> str:
    """A block without the calls that follow its last function."""
    return block[: block.rindex("\n}\n")] + "\n}\n"


def compile_client(folder: Path) -> None:
    """Makes the folder a copy of the package, whose files can import it by its name. The client's check may be rebuilding the original."""
    require("npm")
    subprocess.run([CLIENT / "install-tools"], check=True)
    shutil.copytree(CLIENT / "src", folder / "src")
    for name in ("package.json", "tsconfig.json"):
        shutil.copy(CLIENT / name, folder)
    (folder / "node_modules").symlink_to(CLIENT / "node_modules")
    subprocess.run([CLIENT / "node_modules/.bin/tsc", "--noCheck"], cwd=folder, check=True)


def shop_blocks(text: str) -> tuple[str, str]:
    """The quick start, which takes its endpoint from the environment, and the sessions."""
    blocks: list[str] = re.findall(r"^```js\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    quick_start, count = re.subn(r"endpoints: \[.*?\]", SETTINGS, blocks[0])
    assert count == 1
    (sessions,) = [block for block in blocks if "function logIn(" in block]
    return quick_start, sessions


def build(text: str, folder: Path) -> list[str]:
    quick_start, sessions = shop_blocks(text)
    (customer,) = re.findall(r"^await addItem\(('.*?')", quick_start, re.MULTILINE)
    exports = f"export {{ addItem, carts, checkOut, currentUser, logIn, logOut }};\nexport const customer = {customer};\n"
    (folder / "page.mjs").write_text(definitions(quick_start) + definitions(sessions) + exports)
    (folder / "quick-start.mjs").write_text(quick_start)
    shutil.copy(Path(__file__).parent / "drivers/driver.mjs", folder)
    compile_client(folder)
    return ["node", str(folder / "driver.mjs")]


def build_writes(folder: Path) -> list[str]:
    shutil.copy(Path(__file__).parent / "drivers/writes.mjs", folder)
    compile_client(folder)
    return ["node", str(folder / "writes.mjs")]
