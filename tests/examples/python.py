"""The quick start and the session recipe of the Python client's README."""

import ast
import re
import subprocess
from pathlib import Path

from tests.support.tools import ROOT

PAGE = "clients/python/README.md"
CLIENT = ROOT / "clients/python"
SETTINGS = 'Client(__import__("os").environ["ATOLL_ENDPOINT"], timeout=60)'
HASHED_KEY = 'hashlib.sha256((token or "").encode(errors="replace")).hexdigest()'

MISTAKES: dict[str, tuple[str, str]] = {
    "repeated_purchases": ('f"{user} {cart.etag}"', 'f"{user}"'),
    "double_click": (", idempotency_key=click_id", ""),
    "changed_cart": (", if_match=cart", ""),
    "interrupted_checkout": ('error.outcome != "unknown"', "True"),
    "cart_was_not_empty": ('[f"{order_id} {quantity} {line}" for line, quantity in lines.items()]', '[f"{order_id} 2 book"]'),
    "empty_cart": ('cart.json(default={}).get("lines")', 'cart.json()["lines"]'),
    "two_customers": ('f"{user} {cart.etag}"', "str(lines)"),
    "quick_start": ("click_id=secrets.token_hex(16)", 'click_id="click-1"'),
    "logout": (
        "session = sessions.touch_and_get(key_of(token), ttl=1800)",
        "if session := sessions.get(key_of(token)):\n        sessions.put(key_of(token), session.json(), ttl=1800)",
    ),
    "invented_session_id": (HASHED_KEY, "token"),
    "session_id_stays_secret": (HASHED_KEY, "token"),
}


def build(text: str, folder: Path) -> list[str]:
    quick_start, sessions = re.findall(r"```python\n(.*?)```", text, re.DOTALL)[:2]
    quick_start, count = re.subn(r"Client\(\[.*\]\)", SETTINGS, quick_start)
    assert count == 1, "the quick start creates one client"
    customer = re.search(r'^add_item\("(\w+)"', quick_start, re.MULTILINE)
    assert customer, "the quick start adds an item"
    definitions = [ast.unparse(statement) for statement in ast.parse(quick_start + sessions).body if is_definition(statement)]
    (folder / "definitions.py").write_text("\n".join(definitions), encoding="utf-8")
    (folder / "quick_start.py").write_text(quick_start, encoding="utf-8")
    return [*command_of("driver.py"), str(folder), customer[1]]


def build_writes(_folder: Path) -> list[str]:
    return command_of("writes.py")


def command_of(driver: str) -> list[str]:
    # That environment has the client's dependency.
    subprocess.run([CLIENT / "check-venv"], check=True)
    return [str(CLIENT / ".venv/bin/python"), "-B", "-X", "utf8", str(Path(__file__).parent / "drivers" / driver), str(CLIENT / "src")]


def is_definition(statement: ast.stmt) -> bool:
    """True for imports, functions, the client and its buckets. The other statements show how to use them."""
    if isinstance(statement, ast.Assign):
        return ast.unparse(statement.value).startswith(("Client(", "client.bucket("))
    return isinstance(statement, ast.Import | ast.ImportFrom | ast.FunctionDef)
