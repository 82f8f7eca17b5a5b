"""An encrypted backup repository of each release restores whole, can be rolled back to, and later backups continue it.

An archive has the repository, its key, and `saved.json`: bucket, key, status and the SHA-256 of each version."""

import base64
import hashlib
import json
import subprocess
from pathlib import Path
from urllib.parse import quote

import pytest

from tests.backups.lab import cluster
from tests.support.http import request

pytestmark = [pytest.mark.upgrade, pytest.mark.needs("xz")]

ARCHIVES = sorted((Path(__file__).parent / "backups").glob("*.tar.xz"))
assert ARCHIVES, "no backups of an earlier release"
# The buckets with CRDTs and sessions.
ROLLED_BACK = ("typed", "sessions")


def check(live, saved):
    for bucket, key, status, digests in saved:
        found, _, body = request("GET", f"{live.url}/v1/kv/{bucket}/{quote(key, safe='')}?timeout_ms=15000", None, None, 20)
        values = [body] if found == 200 else []
        if found == 300:
            values = [it["value"].encode() if "value" in it else base64.b64decode(it["value_base64"]) for it in json.loads(body)["siblings"]]
        assert (found, sorted(hashlib.sha256(value).hexdigest() for value in values)) == (status, sorted(digests)), (bucket, key)


@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda path: path.name)
def test_backups_of_a_release(binary, tmp_path, archive):
    subprocess.run(["tar", "-C", tmp_path, "-xf", archive], check=True)
    location, key = tmp_path / "backup", ("--encryption-key-file", tmp_path / "backup.key")
    saved = json.loads((tmp_path / "saved.json").read_text(encoding="utf-8"))
    with cluster(binary, 1) as live:
        restored = live.json("restore", location, *key)["backup"]
        check(live, saved)
        live.run("backup", "--out", location, *key)
        continued = live.json("backup", "--out", location, *key, "--keep-last", 1, "--renew-within", 1)["id"]
        live.run("backup", "verify", location, *key, "--backup", restored)
    with cluster(binary, 1) as live:
        live.run("restore", location, *key, "--backup", continued)
        check(live, saved)
        for bucket in ROLLED_BACK:
            keys = [quote(name, safe="") for of, name, *_ in saved if of == bucket]
            live.write("delete", bucket, keys[::2])
            live.write("put", bucket, keys[::4], value="garbage")
            live.run("restore", location, *key, "--backup", restored, "--bucket", bucket, "--rollback", "--yes")
        check(live, saved)
