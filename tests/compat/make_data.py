"""Has a released binary write a small data directory, and end by SIGKILL while a host is away. Needs root.
Usage: python3 -m tests.compat.make_data BINARY NAME     (writes data/NAME.tar.xz beside this script)"""

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from tests.compat.cluster import BASE_PORT, HOSTS, Cluster, ask, shown
from tests.support.isolation import run_isolated

YEARS_S = 20 * 365 * 86_400
# Buckets with fewer copies than hosts, and their N.
FEW_COPIES = {"singles": 1, "pairs": 2}


def put(path, value, **headers):
    """A write that succeeds through some host; its context."""
    status, answered, body = ask(1, "PUT", path, value, {name.replace("_", "-"): text for name, text in headers.items()})
    assert status == 204, (path, status, body)
    return answered["x-atoll-context"]


def write(part):
    """Objects of every kind; their paths."""
    paths = [f"/v1/kv/{bucket}/{part}-{key}" for bucket in ("plain", "sessions") for key in range(12)]
    for path in paths:
        put(path, f"first of {path}", Content_Type="text/plain")
    for path in paths[::3]:
        put(path, f"second of {path}", X_Atoll_Context=ask(1, "GET", path)[1]["x-atoll-context"], Content_Type="text/plain")
    siblings, deleted, expires, expired = (f"/v1/kv/plain/{part}-{what}" for what in ("siblings", "deleted", "expires", "expired"))
    seen = put(siblings, "base")
    for value in ("left", "right"):
        put(siblings, value, X_Atoll_Context=seen)
    put(deleted, "x")
    assert ask(1, "DELETE", deleted)[0] == 204
    put(f"{expires}?ttl_s={YEARS_S}", "good for years")
    put(f"{expired}?ttl_s=1", "good for a second")
    equal = f"/v1/kv/plain/{part}-equal-siblings"
    for _ in range(3):
        put(equal, "the same")
    return [*paths, siblings, deleted, expires, expired, equal]


def write_few_copies() -> list[str]:
    """Objects that some hosts do not have, a third of them deleted; their paths."""
    paths = [f"/v1/kv/{bucket}/{key}" for bucket in FEW_COPIES for key in range(12)]
    for path in paths:
        put(path, f"first of {path}")
    for path in paths[::3]:
        assert ask(1, "DELETE", path)[0] == 204
    return paths


def main(binary, name):
    """Writes the archive."""
    with tempfile.TemporaryDirectory() as folder:
        data = f"{folder}/data"
        cluster = Cluster(binary, data, "--hosts", str(len(HOSTS)), "--base-port", str(BASE_PORT))
        cluster.__enter__()
        cluster.atoll("bucket", "set", "sessions", "--reconciliation", "lww")
        for bucket, n in FEW_COPIES.items():
            cluster.atoll("bucket", "set", bucket, "--n", str(n))
        time.sleep(3)
        want = {path: shown(1, path) for path in write_few_copies()}
        paths = write("all")
        cluster.atoll("dev", "stop", "3", "--data", data)
        # Hosts 1 and 2 keep hints for host 3.
        paths += write("two")
        time.sleep(2)
        # Two of three replicas can be read.
        want |= {path: shown(1, path, "quorum") for path in paths}
        assert {status for status, _, _ in want.values()} == {200, 300, 404}
        cluster.kill()
        Path(folder, "want.json").write_text(json.dumps(want, indent=0), encoding="utf-8")
        archive = Path(__file__).parent / "data" / f"{name}.tar.xz"
        archive.parent.mkdir(exist_ok=True)
        names = ["--exclude=*.log", "--exclude=dev.lock", "--exclude=dev.sock", "data", "want.json"]
        subprocess.run(["tar", "-C", folder, "--sparse", "-I", "xz -9e", "-cf", archive, *names], check=True)
        print(archive, archive.stat().st_size, "bytes,", len(want), "objects")


if __name__ == "__main__":
    sys.exit(run_isolated(lambda: main(os.path.abspath(sys.argv[1]), sys.argv[2])))
