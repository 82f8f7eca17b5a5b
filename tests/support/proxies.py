"""Runs nginx and HAProxy with the configurations of docs/proxies.md."""

import contextlib
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from tests.support.tools import ROOT


def examples(name: str) -> list[str]:
    """The page's blocks for this proxy. The first is for HTTP."""
    return re.findall(rf"^```{name}\n(.*?)^```", (ROOT / "docs/proxies.md").read_text(), re.MULTILINE | re.DOTALL)


def without_tls(text: str, address: str) -> str:
    """Applies the page's changes for a cluster without TLS, and listens on `address`."""
    text = re.sub(r":?443 ssl[^;\n]*", address, text).replace("https://", "http://")
    return re.sub(r".*ssl.*\n", "", text)


@contextlib.contextmanager
def running(name: str, text: str, folder: Path) -> Iterator[None]:
    """Starts the proxy with this configuration, without waiting for it."""
    file = folder / f"{name}.conf"
    command = ["haproxy", "-db", "-f", str(file)]
    if name == "nginx":
        # Its workers have another user.
        folder.chmod(0o755)
        paths = " ".join(f"{kind}_temp_path {folder}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        text = f"daemon off; pid {folder}/pid; error_log stderr;\nevents {{}}\nhttp {{ access_log off; {paths}\n{text}\n}}\n"
        command = ["nginx", "-c", str(file), "-e", "stderr"]
    file.write_text(text)
    with subprocess.Popen(command) as process:
        try:
            yield
        finally:
            process.terminate()
