"""One table crosses each way to get an expiry with each later event. A fixed expiry must stay, and a sliding one must follow the bucket's TTL."""

import json
import secrets
import time
from datetime import datetime
from urllib.parse import quote

import pytest

from tests.backups.lab import Cluster, cluster
from tests.backups.test_undo import Incident
from tests.support.harness import Dev, eventually, free_base
from tests.support.http import fetch, get_json, request
from tests.support.resp import Connection
from tests.support.tools import faketime_library

BUCKET = "redis-0"
HOUR = 3600
JSON = {"Content-Type": "application/json"}
# An import rounds the expiry of a CRDT to seconds, and sends it as a TTL.
ROUNDING_S = 30


class Lab:
    """A session bucket that the Redis port serves too. Keys that end in `set` are CRDTs."""

    def __init__(self, live, redis, clock):
        self.live, self.redis, self.clock = live, redis, clock
        self.ttl_s = self.behind_s = 0

    def url(self, key, query=""):
        return f"{self.live.url}/v1/kv/{BUCKET}/{quote(key, safe='')}?{query}"

    def set_ttl(self, seconds):
        self.live.run("bucket", "set", BUCKET, "--delete-wins", "--ttl-s", seconds, "--wait")
        self.ttl_s = seconds

    def write(self, key, query=""):
        if key.endswith("set"):
            fetch("POST", self.url(key, query), '{"add":["a"]}', JSON)
        else:
            fetch("PUT", self.url(key, query), '["a"]', JSON)

    def write_in_batch(self, key, **fields):
        op, content = ("change", {"change": {"add": ["a"]}}) if key.endswith("set") else ("put", {"value": '["a"]'})
        self.live.write(op, BUCKET, [key], **content, **fields)

    def touch(self, key, first, query):
        self.write(key, first)
        fetch("PATCH", self.url(key, query))

    def touch_in_batch(self, key, first, **fields):
        self.write(key, first)
        self.live.write("touch", BUCKET, [key], **fields)

    def touch_by_command(self, key, *options):
        self.write(key)
        self.live.run("touch", BUCKET, key, *options)

    def ask(self, *words):
        reply = self.redis.ask(*words)
        assert not reply.is_error(), (words, reply)

    def write_by_redis(self, key, *then):
        self.ask(*(("SADD", key, "a") if key.endswith("set") else ("SET", key, '["a"]')))
        if then:
            self.ask(then[0], key, *then[1:])

    def read(self, key):
        """The expiry in seconds or None, and whether it is fixed."""
        headers = fetch("GET", self.url(key)).headers
        expiry = headers.get("x-atoll-expires-at")
        return expiry and datetime.fromisoformat(expiry).timestamp(), "x-atoll-custom-expiry" in headers

    def save(self, key):
        """What an application does: a change of a CRDT, or `update`."""
        read = fetch("GET", self.url(key))
        if read.headers.get("x-atoll-type"):
            fetch("POST", self.url(key), '{"add":["b"]}', JSON)
            return
        custom, kept = read.headers.get("x-atoll-custom-expiry"), read.headers.get("x-atoll-expires-at")
        headers = {**JSON, "X-Atoll-Context": read.context} | ({"X-Atoll-Expires-At": kept} if kept and not custom else {})
        fetch("PUT", self.url(key, f"expiry={quote(custom)}" if custom else ""), read.body, headers)


# How a key gets its expiry in a bucket with a TTL of one hour, and whether that is fixed.
ORIGINS = {
    "no TTL": (lambda lab, key: lab.write(key), False),
    "the bucket's TTL": (lambda lab, key: lab.write(key, "ttl_s=1h"), False),
    "a shorter TTL": (lambda lab, key: lab.write(key, "ttl_s=50m"), True),
    "nearly the bucket's TTL": (lambda lab, key: lab.write(key, "ttl_s=3599"), True),
    "a longer TTL": (lambda lab, key: lab.write(key, "ttl_s=9h"), True),
    "a sliding TTL": (lambda lab, key: lab.write(key, "ttl_s=50m&sliding"), False),
    "a batch without a TTL": (lambda lab, key: lab.write_in_batch(key), False),
    "a batch with the bucket's TTL": (lambda lab, key: lab.write_in_batch(key, ttl_s=HOUR), False),
    "a batch with a TTL": (lambda lab, key: lab.write_in_batch(key, ttl_s=3000), True),
    "a touch without a TTL": (lambda lab, key: lab.touch(key, "ttl_s=3599", ""), False),
    "a touch with the bucket's TTL": (lambda lab, key: lab.touch(key, "ttl_s=50m", "ttl_s=1h"), False),
    "a touch with a TTL": (lambda lab, key: lab.touch(key, "", "ttl_s=3601"), True),
    "a touch with never": (lambda lab, key: lab.touch(key, "", "expiry=never"), True),
    "a touch in a batch": (lambda lab, key: lab.touch_in_batch(key, "ttl_s=50m"), False),
    "never in a batch": (lambda lab, key: lab.touch_in_batch(key, "", expiry="never"), True),
    "atoll touch": (lambda lab, key: lab.touch_by_command(key, "--expiry", "never"), True),
    "Redis": (lambda lab, key: lab.write_by_redis(key), False),
    "EXPIRE with the bucket's TTL": (lambda lab, key: lab.write_by_redis(key, "EXPIRE", str(HOUR)), True),
    "PERSIST": (lambda lab, key: lab.write_by_redis(key, "PERSIST"), True),
}


def sets(keys):
    return [key for key in keys if key.endswith("set")]


def rename(lab, keys):
    for key in keys:
        lab.ask("RENAME", key, "case-moved")
        lab.ask("RENAME", "case-moved", key)


def convert(lab, keys):
    for key in keys:
        fetch("POST", lab.url(key, "convert"), '{"add":["c"]}', JSON)


def edit(lab, keys):
    """The requests of the console."""
    for key in keys:
        headers = fetch("GET", lab.url(key)).headers
        sliding = "" if "x-atoll-custom-expiry" in headers else "&sliding"
        lab.write(key, "keep_expiry" if key.endswith("set") else f"expiry={headers.get('x-atoll-expires-at') or 'never'}{sliding}")


def damage(lab, keys):
    """Gives each key another value, and the other kind of expiry."""
    for key in keys:
        query = "ttl_s=1h" if lab.read(key)[1] else "ttl_s=30m"
        fetch(*(("POST", lab.url(key, query), '{"add":["bad"]}') if key.endswith("set") else ("PUT", lab.url(key, query), '["bad"]')), JSON)


def roll_back(lab, keys):
    lab.live.run("backup", "--out", lab.live.folder / "rollback")
    for key in keys:
        fetch("DELETE", lab.url(key))
    lab.live.run("restore", lab.live.folder / "rollback", "--bucket", BUCKET, "--rollback", "--yes")


def undo(lab, keys):
    with Incident(lab.live) as incident:
        damage(lab, [key for key in keys if not key.endswith("set")])
    assert incident.undo(BUCKET) == {}


def export_and_import(lab, keys):
    file = lab.live.folder / "export.ndjson"
    lab.live.run("export", BUCKET, "--out", file)
    damage(lab, keys)
    lab.live.run("import", BUCKET, file, "--replace")


def remove_ttl_for_a_while(lab, keys):
    lab.set_ttl(0)
    for key in keys:
        lab.save(key)
    lab.set_ttl(3 * HOUR)


def set_clock(file, ahead_s):
    """Returns the environment of the processes that have this clock. None may read half of the file."""
    draft = file.with_suffix(".new")
    draft.write_text(f"{ahead_s:+}\n")
    draft.replace(file)
    return {"LD_PRELOAD": faketime_library(), "FAKETIME_TIMESTAMP_FILE": str(file), "FAKETIME_NO_CACHE": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}


def set_clock_back(lab, _):
    lab.behind_s = 1200
    set_clock(lab.clock, -lab.behind_s)
    eventually("the cluster follows", lambda: lab.write("probe") or lab.read("probe")[0] < time.time() + lab.ttl_s - 1000)


EVENTS = {
    "a save": lambda lab, keys: [lab.save(key) for key in keys],
    "a change in a batch": lambda lab, keys: lab.live.write("change", BUCKET, sets(keys), change={"add": ["c"]}),
    "SADD": lambda lab, keys: [lab.ask("SADD", key, "c") for key in sets(keys)],
    "RENAME": rename,
    "a conversion": convert,
    "an edit": edit,
    "a raised TTL": lambda lab, _: lab.set_ttl(2 * HOUR),
    "a lowered TTL": lambda lab, _: lab.set_ttl(HOUR // 2),
    "no TTL for a while": remove_ttl_for_a_while,
    "a rollback": roll_back,
    "an undo": undo,
    "an import": export_and_import,
    "a clock that is set back": set_clock_back,
}


def wrong_cases(lab, number, event):
    expected = {}
    lab.set_ttl(0)
    for shape in ("plain", "set"):
        lab.write(f"case{number}-before the bucket's TTL-{shape}")
        expected[f"case{number}-before the bucket's TTL-{shape}"] = False
    lab.set_ttl(HOUR)
    for shape in ("plain", "set"):
        for name, (write, is_fixed) in ORIGINS.items():
            write(lab, f"case{number}-{name}-{shape}")
            expected[f"case{number}-{name}-{shape}"] = is_fixed
    before = {key: lab.read(key)[0] for key in expected}
    EVENTS[event](lab, list(expected))
    for key, is_fixed in expected.items():
        lab.save(key)
        wanted = before[key] if is_fixed else time.time() - lab.behind_s + lab.ttl_s
        found = lab.read(key)
        if found != (wanted and pytest.approx(wanted, abs=ROUNDING_S), is_fixed):
            yield event, key, found, wanted
        fetch("DELETE", lab.url(key))


@pytest.mark.backups
@pytest.mark.parametrize("hosts", [1, 3])
def test_an_expiry_keeps_its_kind(binary, tmp_path, hosts):
    clock, base = tmp_path / "time", free_base(hosts)
    variables = set_clock(clock, 0)
    options = ["--hosts", hosts, "--base-port", base, "--relaxed-prefix", "case"]
    with Dev(binary, tmp_path / "data", *options, variables=variables), Connection("127.0.0.1", base + 2) as redis:
        lab = Lab(Cluster(binary, tmp_path, base), redis, clock)
        lab.live.run("bucket", "set", BUCKET, "--delete-wins", "--touch-interval-s", "3m", "--wait")
        wrong = [case for number, event in enumerate(EVENTS) for case in wrong_cases(lab, number, event)]
        assert not wrong, "\n".join(map(str, wrong))


def horizon_s(live):
    return get_json(f"{live.url}/v1/admin/backup/horizon")["expired_until_ms"] / 1000


@pytest.mark.backups
@pytest.mark.needs("faketime")
def test_a_backup_omits_what_has_expired_by_the_cluster_s_clock(binary):
    with cluster(binary) as live:
        live.run("bucket", "set", "cache", "--delete-wins", "--wait")
        for key, ttl_s in [("gone", 1), ("live", HOUR)]:
            live.write("put", "cache", [key], value=secrets.token_urlsafe(300_000), ttl_s=ttl_s)
        saved, written = live.state("cache"), time.time()
        eventually("the value may be shed", lambda: horizon_s(live) > written + 1)
        live.prefix = ["faketime", "-f", "+9h"]
        live.env |= {"FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}
        backup = live.json("backup", "--out", live.folder / "backups")
        assert 300_000 < backup["bytes"] < 450_000
        live.prefix = []
        live.write("delete", "cache", ["live"])
        live.run("restore", live.folder / "backups", "--backup", backup["id"], "--bucket", "cache", "--rollback", "--yes")
        assert live.state("cache") == [line for line in saved if json.loads(line)["key"] == "live"]
        assert request("GET", f"{live.url}/v1/kv/cache/gone").status == 404


@pytest.mark.backups
def test_a_backup_saves_again_what_wrong_clocks_made_it_omit(binary, tmp_path):
    clock, base = tmp_path / "time", free_base(1)
    live, out = Cluster(binary, tmp_path, base), tmp_path / "backups"
    with Dev(binary, tmp_path / "data", "--hosts", 1, "--base-port", base, variables=set_clock(clock, 0)):
        live.run("bucket", "set", "cache", "--delete-wins", "--wait")
        live.write("put", "cache", ["live"], value=secrets.token_urlsafe(300_000), ttl_s=HOUR)
        for ahead_s, is_saved in [(2 * HOUR, False), (0, True)]:
            set_clock(clock, ahead_s)
            eventually("the cluster follows", lambda ahead_s=ahead_s: abs(horizon_s(live) - time.time() - ahead_s) < 60)
            assert (live.json("backup", "--out", out)["bytes"] > 300_000) == is_saved
        assert live.json("backup", "--out", out)["new_bytes"] < 100_000
        live.run("restore", out, "--bucket", "cache", "--into", "copy", "--yes")
        assert live.state("copy") == live.state("cache") != []


@pytest.mark.backups
def test_a_rollback_keeps_a_later_expiry_with_its_kind(binary):
    with cluster(binary, 1) as live:
        lab = Lab(live, None, None)
        lab.set_ttl(HOUR)
        queries = {"fixed-set": ("", "ttl_s=9h"), "sliding-set": ("ttl_s=30m", "ttl_s=1h")}
        for key, (first, _) in queries.items():
            lab.write(key, first)
        live.run("backup", "--out", live.folder / "backups")
        for key, (_, second) in queries.items():
            fetch("POST", lab.url(key, second), '{"add":["bad"]}', JSON)
        renewed = [lab.read(key) for key in queries]
        live.run("restore", live.folder / "backups", "--bucket", BUCKET, "--rollback", "--yes")
        assert [(get_json(lab.url(key)), lab.read(key)) for key in queries] == [(["a"], expiry) for expiry in renewed]
