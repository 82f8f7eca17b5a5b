"""Expiries before and after the upgrade is finalized, and the manual's way back to the last release."""

import re
import subprocess

import pytest

from tests.backups.lab import Cluster, cluster
from tests.support.harness import Dev, eventually, free_base
from tests.support.http import fetch, post_json, request
from tests.support.tools import ROOT

pytestmark = [pytest.mark.upgrade, pytest.mark.needs("jq")]

JSON = {"Content-Type": "application/json"}


def write_all(live, prefix):
    for name, query in [("sliding", ""), ("fixed", "ttl_s=2h")]:
        fetch("PUT", f"{live.url}/v1/kv/s/{prefix}-{name}?{query}", "v")
        fetch("POST", f"{live.url}/v1/kv/s/{prefix}-{name}-counter?{query}", '{"increment":1}', JSON)


def fixed_keys(live):
    keys = live.run("list", "s").split()
    return [key for key in keys if "x-atoll-custom-expiry" in fetch("GET", f"{live.url}/v1/kv/s/{key}").headers]


def test_expiries_across_an_upgrade_and_back(binary, old_binary, tmp_path):
    base = free_base(1)
    options = (tmp_path / "data", "--hosts", 1, "--base-port", base)
    new, old = Cluster(binary, tmp_path, base), Cluster(old_binary, tmp_path, base)
    with Dev(old_binary, *options):
        old.run("bucket", "set", "s", "--delete-wins", "--ttl-s", "9h", "--wait")
        write_all(old, "old")
    with Dev(binary, *options):
        write_all(new, "early")
        for key, query in [("zero", "ttl_s=0"), ("never", "expiry=never")]:
            fetch("PUT", f"{new.url}/v1/kv/s/{key}", "v")
            assert "x-atoll-expires-at" not in fetch("PATCH", f"{new.url}/v1/kv/s/{key}?{query}&return_body").headers
        state = new.state("s")
    with Dev(old_binary, *options):
        assert old.state("s") == state
    with Dev(binary, *options):
        eventually("the upgrade is finalized", lambda: post_json(f"{new.url}/v1/cluster/upgrade/finalize", {}))
        eventually("a TTL of 0 is refused", lambda: request("PATCH", f"{new.url}/v1/kv/s/absent?ttl_s=0").status == 400)
        eventually("the origin is recorded", lambda: write_all(new, "late") or "late-fixed-counter" in fixed_keys(new))
        assert fixed_keys(new) == ["early-fixed", "late-fixed", "late-fixed-counter", "never", "old-fixed", "zero"]
        new.run("backup", "--out", tmp_path / "backup")
        state = new.state("s")
        export = re.search(r"atoll (export BUCKET .*)", (ROOT / "docs/upgrade.md").read_text())[1].replace("BUCKET", "s")
        subprocess.run(["bash", "-o", "pipefail", "-c", f"{binary} --endpoint {new.url} {export}"], cwd=tmp_path, check=True)
    with cluster(old_binary, 1) as former:
        former.run("bucket", "set", "s", "--delete-wins", "--ttl-s", "9h", "--wait")
        former.run("import", "s", tmp_path / "s.ndjson")
        assert former.state("s") == state
    # A cluster that is not finalized takes the backup, and can still be downgraded.
    options = (tmp_path / "other", *options[1:])
    with Dev(old_binary, *options):
        pass
    with Dev(binary, *options):
        new.run("restore", tmp_path / "backup", "--yes")
    with Dev(old_binary, *options):
        assert old.state("s") == state
