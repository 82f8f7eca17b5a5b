"""The driver of the Go client's README."""

import os
import re
import shutil
import subprocess
from pathlib import Path

from tests.support.tools import ROOT

PAGE = "clients/go/README.md"
MODULE = "atoll.example/source/clients/go"
# The page shows no imports, and Go refuses unused ones.
PACKAGES = ["context", "crypto/rand", "crypto/sha256", "errors", "fmt", "slices", "strings", "time"]

MISTAKES: dict[str, tuple[str, str]] = {
    "repeated_purchases": ('user + " " + etag', "user"),
    "double_click": ("add, atoll.WithIdempotencyKey(click))", "add)"),
    "changed_cart": (" atoll.IfMatch(read.ETag),", ""),
    "interrupted_checkout": (" && !errors.Is(err, atoll.ErrOutcomeUnknown)", ""),
    "cart_was_not_empty": ('"%d %s", quantity, line', '"%d %s", min(quantity, 2), line'),
    "empty_cart": (" || len(cart.Lines) == 0", ""),
    "two_customers": ('user + " " + etag', '"order"'),
    "quick_start": ("click := rand.Text()", 'click := "click-1"'),
    "logout": ("sessions.Delete(ctx, sessionKey(id))", "sessions.Delete(ctx, id)"),
    "invented_session_id": ('if !session.Exists() {\n\t\treturn "",', 'if session.Deleted {\n\t\treturn "",'),
    "session_id_stays_secret": ('return fmt.Sprintf("%x", sha256.Sum256([]byte(id)))', "return id"),
}


def source_of(text: str) -> str:
    """The page's functions, and its first block as the function `quickStart`."""
    first, *others = re.findall(r"^```go\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
    first, count = re.subn(r"atoll\.Config\{\n.*?^\}", "testConfig()", first, flags=re.MULTILINE | re.DOTALL)
    assert count == 1, "the quick start has no settings"
    code = f"func quickStart(ctx context.Context) string {{\n{first}return user\n}}\n"
    code += "".join(block for block in others if "\nfunc " in block and "testing.T" not in block)
    imports = "".join(f'import "{name}"\n' for name in PACKAGES if re.search(rf"\b{Path(name).name}\.[A-Z]", code))
    return f'package main\n{imports}import atoll "{MODULE}"\n{code}'


def build(text: str, folder: Path) -> list[str]:
    (folder / "page.go").write_text(source_of(text))
    return compile_driver("driver.go", folder)


def build_writes(folder: Path) -> list[str]:
    return compile_driver("writes.go", folder)


def compile_driver(name: str, folder: Path) -> list[str]:
    shutil.copy(Path(__file__).parent / "drivers" / name, folder)
    (folder / "go.mod").write_text(f'module driver\ngo 1.27\nrequire {MODULE} v0.0.0\nreplace {MODULE} => "{ROOT / "clients/go"}"\n')
    # With the settings of clients/go/check, Go's cache already has the standard library.
    settings = {} if shutil.which("go") else {"CC": "cc", "CGO_ENABLED": "1"}
    subprocess.run([ROOT / ".ci/tool", "go", "build", "-race", "-buildvcs=false"], cwd=folder, env=os.environ | settings, check=True)
    return [str(folder / "driver")]
