"""The Python program of the cart guide."""

import ast
import re
import subprocess
import sys
from pathlib import Path

from tests.support.tools import ROOT

PAGE = "docs/carts.md"
HAS_SESSIONS = False
HAS_QUICK_START = False
CLIENT = ROOT / "clients/python"

MISTAKES: dict[str, tuple[str, str]] = {
    "repeated_purchases": ('f"{user} {etag}"', "user"),
    "double_click": (", idempotency_key=click", ""),
    "changed_cart": (" if_match=read,", ""),
    "interrupted_checkout": ('error.outcome != "unknown"', "True"),
    "cart_was_not_empty": ("{order_id} {quantity} {line}", "{order_id} 2 {line}"),
    "empty_cart": ('lines = read.json(default={}).get("lines")', 'lines = read.json()["lines"]'),
    "two_customers": ('f"{user} {etag}"', '"order"'),
}


def program(text: str) -> str:
    return "".join(re.findall(r"^```python\n(.*?)^```", text, re.MULTILINE | re.DOTALL))


def definitions(text: str, endpoints: str) -> str:
    """The program without the calls that demonstrate it, which tests/chaos/test_orders.py runs. `endpoints` is a Python expression."""
    tree = ast.parse(re.sub(r"Client\(.*\)", f"Client({endpoints}, timeout=60)", program(text)))
    functions = {node.name for node in tree.body if isinstance(node, ast.FunctionDef)}

    def is_demonstration(node: ast.stmt) -> bool:
        names = {one.id for one in ast.walk(node) if isinstance(one, ast.Name)}
        return isinstance(node, ast.Expr) or (isinstance(node, ast.Assign) and bool(names & functions))

    tree.body = [node for node in tree.body if not is_demonstration(node)]
    return ast.unparse(tree)


def build(text: str, folder: Path) -> list[str]:
    constraints = CLIENT / "requirements-check.txt"
    subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--target", folder, "--constraint", constraints, "h11"], check=True)
    (folder / "page.py").write_text("import os\n" + definitions(text, 'os.environ["ATOLL_ENDPOINT"]'), encoding="utf-8")
    driver = Path(__file__).with_name("drivers") / "guide_driver.py"
    # -P keeps the other drivers out of the module path.
    return ["env", f"PYTHONPATH={folder}:{CLIENT / 'src'}", sys.executable, "-B", "-P", "-X", "utf8", str(driver)]
