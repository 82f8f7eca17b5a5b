"""The recipes of docs/redis.md, in the application of Express's generator and under PHP-FPM, which clears the environment."""

import contextlib
import os
import shutil
import socket
import subprocess
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.sessions.install import install
from tests.sessions.servers import LOOPBACK
from tests.support.harness import Dev, eventually, free_base, free_ports

pytestmark = pytest.mark.sessions


@contextlib.contextmanager
def listening(port: int, *command: str | Path, **variables: str) -> Iterator[None]:
    with subprocess.Popen(command, env=os.environ | variables) as process:

        def is_open() -> bool:
            assert process.poll() is None, f"{command[0]} has ended"
            with socket.create_connection((LOOPBACK, port)):
                return True

        try:
            eventually(f"{command[0]} listens", is_open)
            yield
        finally:
            process.terminate()


def test_generated_express_application_starts_before_atoll(binary: Path, tmp_path: Path) -> None:
    app = install("generated-express") / "generated-express/app.js"
    base = free_base(1)
    port = free_ports(LOOPBACK, [0])
    script = f"require('{app}').listen({port}, '{LOOPBACK}')"
    browser = urllib.request.build_opener(urllib.request.HTTPCookieProcessor())

    def load(path: str) -> bytes:
        with browser.open(f"http://{LOOPBACK}:{port}{path}", timeout=60) as response:
            return response.read()

    with listening(port, "node", "-e", script, SESSION_REDIS_URL=f"redis://{LOOPBACK}:{base + 2}/0", SESSION_SECRET="test"):
        assert load("/users")
        with Dev(binary, tmp_path / "data", "--base-port", base, "--hosts", 1):
            eventually("the login succeeds", lambda: load("/login"))
            assert eventually("the page loads", lambda: load("/me")) == b"ann"


@contextlib.contextmanager
def fpm(folder: Path, settings: str) -> Iterator[Callable[[Path, str], str]]:
    """PHP-FPM with this php.ini. Gives a function that returns the response and the log of a script for a URL."""
    port = free_ports(LOOPBACK, [0])
    pool = f"user={os.getuid()}\ngroup={os.getgid()}\nlisten={LOOPBACK}:{port}\npm=static\npm.max_children=1\n"
    (folder / "fpm.conf").write_text(f"[global]\nerror_log={folder}/fpm.log\n[www]\n{pool}")
    (folder / "php.ini").write_text(settings)

    def load(script: Path, url: str) -> str:
        request = {"SCRIPT_FILENAME": str(script), "REQUEST_METHOD": "GET", "REQUEST_URI": url}
        command = ["cgi-fcgi", "-bind", "-connect", f"{LOOPBACK}:{port}"]
        return subprocess.check_output(command, env=request, input="", stderr=subprocess.STDOUT, text=True, timeout=300)

    with listening(port, max(Path("/usr/sbin").glob("php-fpm*")), "-F", "-R", "-y", folder / "fpm.conf", "-c", folder / "php.ini"):
        yield load


@pytest.mark.needs("php-fpm", "libfcgi-bin")
def test_php_fpm_trusts_the_ca_or_logs_why_not(binary: Path, tmp_path: Path) -> None:
    app = install("php") / "php"
    base = free_base(1)
    data = tmp_path / "data"
    with Dev(binary, data, "--base-port", base, "--hosts", 1, "--secure"):
        key = (data / "admin-key").read_text().strip()
        settings = (app / "php.ini").read_text().replace("${SAVE_PATH}", f"tls://localhost:{base + 2}?database=0&auth={key}")
        with fpm(tmp_path, settings) as load:
            said = load(app / "plain.php", "/me")
            assert "Status: 500" in said and "certificate verify failed" in said and key[-20:] not in said, said

        bundle = tmp_path / "bundle.crt"
        bundle.write_text(Path("/etc/ssl/certs/ca-certificates.crt").read_text() + (data / "ca.crt").read_text())
        with fpm(tmp_path, f"{settings}\nopenssl.cafile = {bundle}\n") as load:
            eventually("a session is saved", lambda: load(app / "plain.php", "/form").startswith("Set-Cookie: PHPSESSID="))


@pytest.mark.needs("php-fpm", "libfcgi-bin")
def test_laravel_finds_its_url_under_php_fpm(binary: Path, tmp_path: Path) -> None:
    app = tmp_path / "app"
    shutil.copytree(install("laravel") / "laravel", app)
    base = free_base(1)
    variables = (app / ".env").read_text()
    assert "localhost:7702" in variables
    (app / ".env").write_text(variables.replace("localhost:7702", f"{LOOPBACK}:{base + 2}"))
    with Dev(binary, tmp_path / "data", "--base-port", base, "--hosts", 1), fpm(tmp_path, "") as load:
        eventually("a session is saved", lambda: "laravel_session=" in load(app / "laravel.php", "/form"))
