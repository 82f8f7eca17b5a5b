"""Backups and restores on real clusters. Each scenario compares every version of every object."""

import json
import os
import random
import re
import shutil
import signal
import subprocess
import time

import pytest

from tests.backups.lab import BUCKETS, Cluster, cluster, minio, names
from tests.support.harness import PORTS_PER_HOST, PORTS_PER_REGION, eventually
from tests.support.http import get_json, request
from tests.support.tools import require

pytestmark = pytest.mark.backups

S3 = "s3://backups/atoll"
NO_RENEWAL = ("--renew-within", 0)
LAST_SUCCESS = "atoll_backup_last_success_timestamp_seconds"


def roll_back(live, location, bucket, *more):
    return live.json("restore", location, "--bucket", bucket, "--rollback", "--yes", *more)


def prepare(live, count, buckets=BUCKETS):
    for bucket in buckets:
        if BUCKETS[bucket]:
            live.run("bucket", "set", bucket, *BUCKETS[bucket], "--wait")
        live.fill(bucket, count)
    return {bucket: live.state(bucket) for bucket in buckets}


def same_as_full(live, location):
    """An incremental backup has the records that a scan of everything finds."""
    made, scanned = live.json("backup", "--out", location, "--hints-wait-s", 0), live.json("backup", "--out", location, "--partial", "--hints-wait-s", 0, *NO_RENEWAL)
    assert (scanned["new_bytes"], scanned["records"], scanned["partial"]) == (0, made["records"], False), (made, scanned)
    live.run("backup", "verify", location)
    return made


def test_rollback(binary):
    """A bad deploy is undone in every kind of bucket."""
    with cluster(binary) as live:
        out, saved = live.folder / "backups", prepare(live, 10)
        first = live.json("backup", "--out", out, "--alert-after-hours", 2)
        assert live.metric(LAST_SUCCESS) > 0 and live.metric("atoll_backup_max_age_seconds") == 7200
        assert not [path for path in [out, *out.rglob("*")] if path.stat().st_mode & 0o077]
        live.write("put", "last", ["order-9"], value="changed")
        eventually("the replicas agree", lambda: live.json("hints")["hints"] == 0)
        assert live.json("backup", "--out", out)["records_read"] == 1
        for bucket in saved:
            live.damage(bucket, 10)
        damaged, good = live.state("plain"), ("--backup", first["id"])
        live.run("backup", "--out", out)
        merged = live.json("restore", out, *good)
        assert merged["no_effect"] == merged["records"] > merged["superseded"] > 0, merged
        assert "--yes" in live.run("restore", out, "--bucket", "plain", "--rollback", code=2)
        live.run("restore", out, *good, "--bucket", "plain", "--prefix", "new", "--rollback", "--yes", code=3)
        planned = roll_back(live, out, "plain", *good, "--dry-run")
        live.expect("plain", damaged)
        steps = [roll_back(live, out, "plain", *good, *more) for more in (["--key", "likes"], ["--prefix", "cart-"], ["--keep-new"], [])]
        assert [(it["restored"], it["deleted"]) for it in [planned, *steps]] == [(20, 2), (1, 0), (10, 0), (9, 0), (0, 2)], steps
        for bucket, state in saved.items():
            roll_back(live, out, bucket, "--before", first["ended_at"])
            live.expect(bucket, state)
        live.run("restore", out, *good, "--bucket", "sessions", "--into", "copy")
        live.expect("copy", saved["sessions"])
        live.damage("copy", 10)
        roll_back(live, out, "sessions", *good, "--into", "copy")
        live.expect("copy", saved["sessions"])
        assert len(live.json("backup", "prune", out, "--keep-last", 1)["deleted"]) == 2
        roll_back(live, out, "plain")
        live.expect("plain", damaged)


def test_renewed(binary):
    """A restore keeps the extended lifetime of a CRDT, and changes no property of a bucket that is in use."""
    with cluster(binary, 1) as live:
        out, ttl_s = live.folder / "backups", 15
        live.write("change", "carts", ["active", "idle"], change={"increment": 1}, ttl_s=ttl_s)
        live.write("change", "carts", ["recent"], change={"increment": 1}, ttl_s=600)
        live.write("put", "notes", ["permanent"], value="good")
        live.run("bucket", "set", "notes", "--reconciliation", "lww", "--ttl-s", 600, "--wait")
        live.run("backup", "--out", out)
        live.write("change", "carts", ["active", "recent"], change={"increment": 100}, ttl_s=7200)
        time.sleep(ttl_s)
        done = roll_back(live, out, "carts")
        assert (done["restored"], done["expired"], done["deleted"]) == (2, 1, 0), done
        assert [json.loads(line)["expires_at"] for line in live.state("carts")] == [2, 2]
        assert live.run("get", "carts", "active").strip() == "1"
        live.write("put", "notes", ["permanent"], value="bad")
        assert [roll_back(live, out, "notes")["restored"] for _ in range(2)] == [1, 0]
        assert "expires_at" not in json.loads(*live.state("notes"))
        assert roll_back(live, out, "carts", "--revive-expired=3600")["restored"] == 1
        assert [json.loads(line)["expires_at"] for line in live.state("carts")] == [1, 2, 2]
        props = live.run("bucket", "get", "carts")
        live.run("restore", out, "--bucket", "notes", "--into", "carts", "--yes")
        assert live.run("bucket", "get", "carts") == props


def test_wrong_clock(binary):
    """The cluster's clock decides what has expired."""
    require("faketime")
    with cluster(binary, 1) as live:
        out = live.folder / "backups"
        live.write("put", "codes", ["old"], value="good", ttl_s=1800)
        live.run("backup", "--out", out)
        saved = live.state("codes")
        live.write("put", "codes", ["old", "new"], value="bad", ttl_s=1800)
        command = ["faketime", "-f", "+1h", binary, "--endpoint", live.url, "restore", out, "--bucket", "codes", "--rollback", "--yes"]
        subprocess.run(command, env=live.env | {"FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}, check=True)
        assert [json.loads(line)["value"] for line in live.state("codes")] == [json.loads(line)["value"] for line in saved]


def test_files(binary):
    """Large and odd records, many layers, damaged files, and a scratch cluster."""
    with cluster(binary) as live:
        out, saved = live.folder / "backups", prepare(live, 30)
        live.run("backup", "--out", live.folder, code=2)
        context = live.send([{"op": "put", "bucket": "plain", "key": "mixed", "value": "old"}])[0]["context"]
        live.write("delete", "plain", ["mixed"])
        live.write("change", "plain", ["mixed"], change={"increment": 3})
        live.write("put", "plain", ["mixed"], value="beside", context=context)
        for _ in range(15):
            live.write("change", "plain", ["likes"], change={"increment": 1})
            live.run("backup", "--out", out, "--keep-last", 2)
        for key in names("large", 2) * 7:
            live.write("put", "plain", [key], value=os.urandom(500_000).hex())
        same_as_full(live, out)
        for pattern, is_deleted, cure, code in [("data/*/records-0", True, [], 1), ("data/*/records-0", False, ["--full"], 0), ("data/*/keys-0", False, ["--renew-within", 1], 1)]:
            live.run("backup", "prune", out, "--keep-last", 1)
            victim, other, *_ = out.glob(pattern)
            victim.unlink() if is_deleted else victim.write_bytes(victim.read_bytes()[::-1])
            other.write_bytes(other.read_bytes()[::-1])
            assert str(victim) in live.run("backup", "verify", out, code=1)
            live.run("backup", "--out", out, *cure, code=code)
            live.run("backup", "verify", out)
        oldest = live.json("backup", "list", out)["backups"][0]["id"]
        (out / "backups" / oldest).write_text("damaged")
        assert live.json("backup", "list", out)["backups"][0]["id"] == oldest
        (out / "copies" / oldest).write_text("damaged")
        assert "nothing was pruned" in live.run("backup", "prune", out, "--keep-last", 1, code=1)
        live.run("backup", "prune", out, "--backup", oldest)
        saved["plain"] = live.state("plain")
        with cluster(binary, 1) as scratch:
            scratch.kill_when(lambda: list(out.glob("*.journal")), "restore", out)
            assert scratch.json("restore", out)["partitions_skipped"] > 0
            for bucket, state in saved.items():
                scratch.expect(bucket, state)
            scratch.run("restore", out, "--bucket", "plain", "--into", "copy")
            scratch.expect("copy", saved["plain"])
            assert "another cluster" in scratch.run("restore", out, "--bucket", "plain", "--rollback", "--yes", code=2)
            own = scratch.json("backup", "--out", out, "--keep-last", 1)
            assert own["pruned"]["deleted"] == [] and roll_back(scratch, out, "plain")["backup"] == own["id"]
            scratch.run("backup", "verify", out)
        with cluster(binary, 1) as third:
            assert "several clusters" in third.run("restore", out, code=2)


def test_s3(binary):
    """Encrypted, over TLS and under load; each command is killed halfway."""
    with cluster(binary) as live, minio(live, tls=True) as bucket, live.load() as acknowledged:
        def layers():
            return len(list(bucket.glob("atoll/data/*")))

        key = live.folder / "key"
        key.write_text(os.urandom(32).hex())
        live.env["ATOLL_BACKUP_KEY_FILE"] = str(key)
        saved = prepare(live, 250, ["plain", "sessions"])
        live.kill_when(lambda: layers() > 32, "backup", "--out", S3)
        assert live.json("backup", "list", S3)["backups"] == []
        before = set(acknowledged)
        first = live.json("backup", "--out", S3)
        assert first["records_read"] < first["records"], first
        live.run("restore", S3, "--bucket", "busy", "--into", "copy")
        assert before <= {json.loads(line)["key"] for line in live.state("copy")}
        for name, state in saved.items():
            live.run("bucket", "delete", name, "--yes")
            half = layers() + 10
            live.kill_when(lambda half=half: layers() > half, "backup", "--out", S3)
            probes = [{"op": "get", "bucket": name, "key": key} for key in names("cart", 20)]
            live.kill_when(lambda probes=probes: sum(it["status"] == 200 for it in live.send(probes)) > 6,
                           "restore", S3, "--bucket", name, "--rollback", "--yes")
            rest = roll_back(live, S3, name)
            assert rest["restored"] and rest["identical"], rest
            live.expect(name, state)
        live.run("backup", "--out", S3, "--full")
        half = layers() - 5
        live.kill_when(lambda: layers() < half, "backup", "prune", S3, "--keep-last", 1)
        live.run("backup", "verify", S3)
        together = [live.start("backup", *words, S3, "--keep-last", 2) for words in (["--out"], ["prune"], ["--out"])]
        assert [it.wait() for it in together] == [0, 0, 0], [it.communicate() for it in together]
        for backup in live.json("backup", "list", S3)["backups"]:
            live.run("backup", "verify", S3, "--backup", backup["id"])
        assert roll_back(live, S3, "plain")["restored"] == 0
        key.write_text(os.urandom(32).hex())
        assert "wrong encryption key" in live.run("backup", "--out", S3, code=1)


def test_stalled(binary):
    """A backup that has lost its lock and its files to a prune does not succeed."""
    with cluster(binary, 1) as live:
        out = live.folder / "backups"
        live.fill("plain", 1000)
        with live.start("backup", "--out", out, "--concurrency", 1) as backup:
            eventually("some layers exist", lambda: len(list(out.glob("heads/*"))) > 3, 60, 0.002)
            backup.send_signal(signal.SIGSTOP)
            try:
                assert live.json("backup", "prune", out, "--keep-last", 1)["freed_bytes"] > 0
            finally:
                backup.send_signal(signal.SIGCONT)
            assert backup.wait() != 0
        assert live.json("backup", "list", out)["backups"] == [] and live.metric(LAST_SUCCESS) == 0
        same_as_full(live, out)


def test_hosts(binary):
    """A host is down or frozen, a host joins, and N changes."""
    with cluster(binary) as live:
        out = live.folder / "backups"
        prepare(live, 100, ["plain"])
        live.run("backup", "--out", out)
        for away, back in [("stop", "start"), ("pause", "resume")]:
            live.dev(away, 3)
            live.write("put", "plain", names(away, 200), value="new")
            eventually("hints wait", lambda: live.json("hints")["hints"])
            assert same_as_full(live, out)["hints"] > 0
            live.dev(back, 3)
            live.run("hints", "--wait")
            assert live.metric(LAST_SUCCESS, 211) > 0
        live.dev("add-host")
        for turn, change in enumerate([("join", "host-4"), ("bucket", "set", "plain", "--n", 2), ("bucket", "set", "plain", "--n", 4)]):
            live.write("put", "plain", names(f"turn-{turn}", 100), value="new")
            state = live.state("plain")
            live.run(*change)
            same_as_full(live, out)
            live.run("restore", out, "--bucket", "plain", "--into", f"copy-{turn}", "--no-buckets")
            live.expect(f"copy-{turn}", state)


def test_n_is_not_raised_while_a_host_is_down(binary):
    """The new replicas could not be filled, so reads of the restored bucket would fail."""
    with cluster(binary, 6) as live:
        out = live.folder / "backups"
        live.run("bucket", "set", "five", "--n", 5, "--r", 3, "--w", 3, "--wait")
        live.write("put", "five", names("key", 100), value="saved")
        state = live.state("five")
        live.run("backup", "--out", out)
        live.dev("stop", 5)
        eventually("the host is down", lambda: get_json(f"{live.url}/v1/cluster/health")["nodes_reachable"] == 5)
        with live.start("restore", out, "--bucket", "five", "--into", "copy") as restore:
            _, complaints = restore.communicate()
        command = re.search("atoll (bucket set copy .*)", complaints)
        assert restore.returncode == 0 and command, complaints
        live.expect("copy", state)
        live.dev("start", 5)
        live.run(*command[1].split(), "--wait")
        assert live.json("bucket", "get", "copy")["props"] == live.json("bucket", "get", "five")["props"]
        live.expect("copy", state)


def test_reaped(binary):
    """Tombstones that were removed leave the next backup, and a rollback does not need them."""
    with cluster(binary, 1) as live:
        live.dev("stop", 1, "--service", "anti-entropy-worker")
        command = [binary, "anti-entropy-worker", "--config", live.folder / "data/host-1/anti-entropy-worker.toml", "--set", "tombstone_grace_s=90", "--set", "settle_interval_s=10"]
        with subprocess.Popen(command, env=live.env, stderr=subprocess.DEVNULL) as worker:
            try:
                out, saved = live.folder / "backups", prepare(live, 50, ["plain", "sessions"])
                live.write("put", "other", names("stays", 500), value="here")
                first = live.json("backup", "--out", out)["id"]
                for bucket in saved:
                    live.run("delete", bucket, "--all", "--yes")
                assert worker.poll() is None
                dead = live.json("backup", "--out", out)["records"] - 500
                eventually("the tombstones are gone", lambda: live.metric("atoll_reap_removed_keys_total", 31) >= dead, 1200, 5)
                eventually("the backup lacks them", lambda: live.json("backup", "--out", out)["records"] == 500, 600, 30)
            finally:
                worker.kill()
        for bucket, state in saved.items():
            roll_back(live, out, bucket, "--backup", first)
            live.run("restore", out, "--backup", first, "--bucket", bucket, "--dry-run")
            live.expect(bucket, state)
        same_as_full(live, out)


def test_regions(binary):
    """A rollback in one region reaches the other."""
    with cluster(binary, 1, "--regions", 2) as live:
        out, other = live.folder / "backups", Cluster(binary, live.folder, live.port + PORTS_PER_REGION)
        other.run("bucket", "set", "sessions", *BUCKETS["sessions"])
        saved = prepare(live, 50, ["plain", "sessions"])
        live.run("backup", "--out", out)
        for bucket, state in saved.items():
            def agree(bucket=bucket):
                eventually("the regions agree", lambda: other.state(bucket) == live.state(bucket), 120)

            agree()
            other.damage(bucket, 50)
            agree()
            roll_back(live, out, bucket)
            agree()
            other.expect(bucket, state)
        live.dev("cut")
        assert "incomplete" in live.run("restore", out, "--bucket", "plain", "--rollback", "--yes", code=75)


def test_secured(binary):
    """A rollback needs an admin key, and is audited."""
    with cluster(binary, 1, "--secure") as live:
        out, data = live.folder / "backups", live.folder / "data"
        live.url = live.url.replace("http", "https")
        live.env |= {"ATOLL_CA_FILE": str(data / "ca.crt"), "ATOLL_API_KEY": (data / "admin-key").read_text().strip()}
        weak = ("--api-key", live.run("keys", "new", "weak", "--scope", "read,write,list,delete", "--file", data / "keys.json").strip())
        live.run("change", "plain", "likes", '{"increment":1}')
        live.run("backup", "--out", out)
        eventually("the key is known", lambda: live.run("get", "plain", "likes", *weak), tolerated=(AssertionError,), pause_s=2)
        live.run("change", "plain", "likes", '{"increment":1}')
        live.run("restore", out, "--bucket", "plain", "--rollback", "--yes", *weak, code=1)
        assert live.run("get", "plain", "likes").strip() == "2"
        roll_back(live, out, "plain")
        assert live.run("get", "plain", "likes").strip() == "1"
        audit = (data / "host-1/audit.log").read_text()
        assert "backup/rollback/plain" in audit and "backup/sums" not in audit, audit


def test_unseen(binary):
    """A rollback fails while the only replica with a bad write is down."""
    with cluster(binary) as live:
        out = live.folder / "backups"
        live.run("bucket", "set", "fast", "--r", 1, "--w", 1, "--wait")
        live.run("bucket", "set", "single", "--n", 1, "--wait")
        live.write("put", "single", names("key", 20), value="unreachable")
        live.run("change", "fast", "likes", '{"increment":1}', "--w", "all")
        live.run("backup", "--out", out)
        live.dev("stop", 1)
        live.dev("stop", 2)
        Cluster(binary, live.folder, live.port + 2 * PORTS_PER_HOST).run("change", "fast", "likes", '{"increment":100}')
        for step in (("stop", 3), ("start", 1), ("start", 2)):
            live.dev(*step)
        assert "incomplete" in live.run("restore", out, "--bucket", "fast", "--key", "likes", "--rollback", "--yes", code=75)
        live.run("put", "fast", "new", "garbage")
        live.run("restore", out, "--bucket", "fast", "--rollback", "--yes", code=75)
        live.run("get", "fast", "new", "--r", 2, code=3)
        for value, status in [("false", 200), ("true", 503)]:
            body, headers = b'{"objects":[{"bucket":"fast","key":"likes"}]}', {"Content-Type": "application/json", "X-Atoll-All-Replicas": value}
            assert request("POST", f"{live.url}/v1/admin/backup/records", body, headers, 60)[0] == status
        live.dev("start", 3)
        roll_back(live, out, "fast")
        assert live.run("get", "fast", "likes", "--r", "all").strip() == "1"


@pytest.mark.upgrade
def test_earlier(binary, early_binary):
    """The backups of an early release."""
    with cluster(early_binary) as early, cluster(binary, 1) as live:
        old, saved = early.folder / "old", prepare(early, 200, ["plain"])["plain"]
        early.run("backup", "--out", old)
        live.run("restore", old)
        live.expect("plain", saved)
        live.damage("plain", 200)
        roll_back(live, old, "plain", "--backup", "legacy")
        live.expect("plain", saved)
        shutil.copy(old / "p00001.atar", old / "p00002.atar")
        live.run("backup", "verify", old, code=1)


def test_scale(binary, objects=20_000):
    """After a change of 1 % of the objects, a backup uploads at most a tenth. Memory does not follow the data."""
    with cluster(binary, 1) as live, minio(live):
        def store(keys, *more):
            with open(live.folder / "lines", "w") as file:
                file.writelines(json.dumps({"id": f"user-{key}", "token": os.urandom(32).hex()}) + "\n" for key in keys)
            live.run("load", "users", file.name, "--key", "id", "--durability", "buffered", *more)

        def step(title, *words):
            done = live.measured(*words)
            print(f"     {title}:", {name: done[name] for name in ("records", "records_read", "uploaded_bytes", "peak_mib", "seconds") if name in done}, flush=True)
            return done

        store(range(objects // 2))
        half = step("half", "backup", "--out", f"{S3}-half")
        store(range(objects // 2, objects))
        first = step("first", "backup", "--out", S3)
        store(random.sample(range(objects), objects // 100), "--replace")
        second, third = step("1 % changed", "backup", "--out", S3, *NO_RENEWAL), step("unchanged", "backup", "--out", S3)
        assert [it["records_read"] for it in (first, second, third)] == [objects, objects // 100, 0]
        assert second["uploaded_bytes"] <= first["uploaded_bytes"] / 10
        assert third["uploaded_bytes"] <= first["uploaded_bytes"] / 8
        verified = step("verify", "backup", "verify", S3)
        assert max(it["peak_mib"] for it in (first, second, third, verified)) < 1.5 * half["peak_mib"]


def test_rollback_cost(binary, objects=20_000):
    """A rollback of 1 % of the objects touches few records. Prints its CPU time beside that of a full restore."""
    def cost(live, *words):
        before = live.usage()
        live.run("restore", *words)
        return [now - then for now, then in zip(live.usage(), before, strict=True)]

    objects = min(objects, 100_000)
    with cluster(binary) as live:
        out, keys = live.folder / "backups", names("user", objects)
        live.write("put", "users", keys, value="x" * 100)
        live.run("hints", "--wait")
        live.run("backup", "--out", out)
        live.write("put", "users", random.sample(keys, objects // 100), value="garbage")
        rollback = cost(live, out, "--bucket", "users", "--rollback", "--yes")
        assert len(live.state("users")) == objects
        with cluster(binary) as empty:
            full = cost(empty, out)
    print(f"     CPU seconds of the cluster: rollback {rollback[0]:.2f}, full restore {full[0]:.2f}, ratio {rollback[0] / full[0]:.2f}")
    assert 0 < rollback[1] < full[1] / 20, (rollback, full)
