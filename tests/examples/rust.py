"""The driver of the Rust client's README. It links the libraries that `cargo test --workspace` has built, so no dependency is compiled twice."""

import functools
import json
import os
import re
import shutil
import subprocess
import tomllib
from pathlib import Path
from typing import Any

from tests.support.tools import ROOT

PAGE = "client-lib/README.md"

MISTAKES: dict[str, tuple[str, str]] = {
    "repeated_purchases": ('"{user} {etag}"', '"{user}"'),
    "double_click": (".idempotency_key(PutId(click.as_u128()))", ""),
    "changed_cart": ("change.if_unchanged(shown)", "change.based_on(shown)"),
    "interrupted_checkout": ("!= Outcome::Unknown", "== Outcome::Unknown"),
    "cart_was_not_empty": ("{id:032x} {quantity} {line}", "{id:032x} 2 book"),
    "empty_cart": (".filter(|lines| !lines.is_empty())", ""),
    "two_customers": ('"{user} {etag}"', '"{lines:?}"'),
    "quick_start": ("let click = Uuid::new_v4();", "let click = Uuid::from_u128(1);"),
    "logout": ("sessions.touch(&key, SESSION_TTL)", "sessions.put(&key, session.value.clone()).ttl(SESSION_TTL)"),
    "invented_session_id": ("let key = session_key(id);", "let key = id.to_owned();"),
    "session_id_stays_secret": ('Sha256::digest(id).iter().map(|byte| format!("{byte:02x}")).collect()', "id.to_owned()"),
}


@functools.cache
def artifacts() -> list[dict[str, Any]]:
    """What Cargo builds for the client's example. An example gets the features of the workspace's tests."""
    command = ["cargo", "build", "--workspace", "--locked", "--quiet", "--example", "cart", "--message-format=json-render-diagnostics"]
    messages = [json.loads(line) for line in subprocess.check_output(command, cwd=ROOT, text=True).splitlines()]
    return [message for message in messages if message["reason"] == "compiler-artifact"]


def library(crate: str, dependency: str | dict[str, Any]) -> Path:
    """The compiled library for a line of `[dependencies]`."""
    version = dependency if isinstance(dependency, str) else dependency.get("version", "")
    fitting = [one for one in artifacts() if one["target"]["name"] == crate and f"@{version}" in one["package_id"]]
    files = [Path(name) for one in fitting for name in one["filenames"] if name.endswith(".rlib")]
    assert len(files) == 1, f"expected one library {crate} {version}, but found {files}"
    return files[0]


def blocks(text: str) -> list[str]:
    return re.findall(r"^```(?:toml|rust)\n(.*?)^```", text, re.MULTILINE | re.DOTALL)


def options(manifest: str, folder: Path) -> list[str]:
    """The options of rustc for a program in `folder` with the dependencies of `manifest`."""
    found = ["--edition=2024", "--cap-lints=allow", "--out-dir", str(folder)]
    for name, dependency in tomllib.loads(manifest)["dependencies"].items():
        crate = name.replace("-", "_")
        found.append(f"--extern={crate}={library(crate, dependency)}")
    # Cargo builds each library in a folder of its own.
    return found + sorted({f"-Ldependency={Path(name).parent}" for one in artifacts() for name in one["filenames"]})


def build(text: str, folder: Path) -> list[str]:
    manifest, cart, session, *_ = blocks(text)
    cart, count = re.subn(r"Client::builder\(\)\.endpoints\(.*?\)", "crate::test_settings()", cart)
    customer = re.search(r'let user = "(.*)";', cart)
    assert count == 1 and customer, "the quick start has no settings or no customer"
    for name, block in {"cart": cart, "session": session}.items():
        (folder / f"{name}.rs").write_text(re.sub(r"^async fn", "pub async fn", block, flags=re.MULTILINE))
    source = shutil.copy(Path(__file__).parent / "drivers/driver.rs", folder)
    subprocess.run(["rustc", *options(manifest, folder), source], cwd=ROOT, env=os.environ | {"CUSTOMER": customer[1]}, check=True)
    return [str(folder / "driver")]


def build_writes(folder: Path) -> list[str]:
    manifest = blocks((ROOT / PAGE).read_text())[0]
    subprocess.run(["rustc", *options(manifest, folder), Path(__file__).parent / "drivers/writes.rs"], cwd=ROOT, check=True)
    return [str(folder / "writes")]
