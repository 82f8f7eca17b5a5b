"""Local stand-ins for the services to which a release is uploaded."""

import json
import os
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Self

# These take the place of programs that would talk to crates.io and GitHub. They keep their state in files.
PROGRAMS = {
    "cargo": 'curl --silent --fail --data "" "$CRATES_INDEX_URL/${!#}"',
    "helm": "true",
    "docker": """
        case "$1 $3" in
        *\\ inspect) [[ -e arm64 ]] || fail "ERROR: $4: not found" ;;
        *\\ create) echo "$*" >image ;;
        run\\ * | compose\\ *) echo "$1 ${ATOLL_IMAGE:-default}" >>started ;;
        esac""",
    # Like the real one, it drops the caller's variables.
    "sudo": 'cd "$OLDPWD" && exec env -i PATH="$PATH" "$@"',
    "gh": """
        case "$2" in
        view) [[ -e drafts ]] || fail "release not found" ;;
        create) echo "$3" >>drafts ;;
        upload)
            [[ -e asset ]] || { touch asset; fail "connection lost"; }
            [[ "$*" == *--clobber* ]] || fail "asset under the same name already exists"
            echo "$*" >uploaded ;;
        esac""",
}


def programs(folder: Path) -> str:
    """Writes the programs into `folder`, and returns a PATH that prefers them."""
    for name, script in PROGRAMS.items():
        (folder / name).write_text(f'#!/bin/bash\ncd "$(dirname "$0")"\nfail() {{ echo "$1" >&2; exit 1; }}\n{script}\n')
        (folder / name).chmod(0o755)
    return f"{folder}:{os.environ['PATH']}"


class Registries(ThreadingHTTPServer):
    """crates.io, npm, PyPI and Maven Central. Each upload is stored and then answered with an error, as if its answer were lost."""

    def __init__(self, version: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.version = version
        self.url = f"http://127.0.0.1:{self.server_port}"
        # The name of each crate, or else of the registry.
        self.uploads: list[str] = []
        self.body = b""

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def variables(self) -> dict[str, str]:
        """The environment that sends all uploads here."""
        return {
            "CRATES_INDEX_URL": f"{self.url}/crates",
            "npm_config_registry": f"{self.url}/npm/",
            "NPM_CONFIG_REGISTRY": f"{self.url}/npm/",
            "PYPI_URL": self.url,
            "TWINE_REPOSITORY_URL": f"{self.url}/pypi/",
            "TWINE_USERNAME": "test",
            "TWINE_PASSWORD": "test",
            "MAVEN_OPTS": f"{os.environ.get('MAVEN_OPTS', '')} -XX:TieredStopAtLevel=1 -DcentralBaseUrl={self.url}/maven",
        }


class Handler(BaseHTTPRequestHandler):
    server: Registries

    def answer(self, status: int, document: object) -> None:
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())

    def do_GET(self) -> None:
        version = self.server.version
        uploads = self.server.uploads
        match self.path.split("/")[1:]:
            case ["down", *_]:
                self.answer(503, {})
            case ["crates", "dy", "na", crate] | ["crates", "at", "ol", crate]:
                self.answer(200, {"name": crate, "vers": version if crate in uploads else "0.0.1"})
            case ["npm", "atoll-client"] if uploads:
                self.answer(200, {"name": "atoll-client", "versions": {version: {"version": version}}})
            case ["npm", "atoll-client", wanted] | ["pypi", "atoll-client", wanted, "json"] if uploads and wanted == version:
                self.answer(200, {"version": version})
            case ["maven", *_]:
                self.answer(200, {"published": bool(uploads)})
            case _:
                self.answer(404, {})

    def do_POST(self) -> None:
        parts = self.path.split("/")
        self.server.body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.uploads.append(parts[2] if parts[1] == "crates" else parts[1])
        # After a status of 500 or more, twine would try again by itself.
        self.answer(408, {})

    def do_PUT(self) -> None:
        self.do_POST()
