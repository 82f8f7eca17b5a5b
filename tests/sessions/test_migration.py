"""`atoll import` from a real Valkey, and the recipe of docs/redis.md for logging out all devices."""

import json
import os
import pickle
import re
import subprocess

import pytest
from redis import Redis

from tests.sessions.apps import Browser, running
from tests.sessions.install import install
from tests.sessions.servers import LOOPBACK, atoll, valkey
from tests.support.harness import eventually, free_ports
from tests.support.tools import ROOT

pytestmark = [pytest.mark.sessions, pytest.mark.needs("openssl")]

PAGE = ROOT / "docs/redis.md"
SESSIONS = ":1:django.contrib.sessions.cache*"
# The instances of Django.
OLD, NEW = 0, 1


class Servers:
    def __init__(self, binary, old, new):
        self.binary = binary
        self.ports = old, new
        self.urls = [f"redis://{LOOPBACK}:{port}" for port in self.ports]

    def clients(self, database):
        return (Redis(LOOPBACK, port, database, socket_timeout=60) for port in self.ports)

    def cli(self, *words, status=0, **environment):
        command = [self.binary, "--endpoint", f"http://{LOOPBACK}:{self.ports[NEW] - 2}", *words]
        done = subprocess.run(command, capture_output=True, text=True, env=os.environ | environment, check=False)
        assert done.returncode == status, done
        return done.stdout + done.stderr

    def copy(self, database, *options, status=0):
        """The parts of the report that are not empty."""
        report = json.loads(self.cli("--json", "import", f"redis-{database}", f"{self.urls[OLD]}/{database}", *options, status=status))
        return {name: value for name, value in report.items() if value}


@pytest.fixture(scope="module")
def servers(binary, tmp_path_factory):
    folder = tmp_path_factory.mktemp("migration")
    with valkey(folder) as old, atoll(binary, folder) as new:
        yield Servers(binary, old, new)


def test_django_users_stay_logged_in(servers, tmp_path):
    old, new = servers.clients(0)
    old.set("cached-page", "x")
    with running(["django"], servers.urls, install("django"), tmp_path) as (app,):
        laptop, phone, leaves_early, leaves_late, arrives = (Browser(app, name) for name in ("ann", "ann", "bob", "cy", "dee"))
        for user in (laptop, phone, leaves_early, leaves_late):
            user.log_in(OLD)
        assert servers.copy(0, "--match", SESSIONS) == {"stored": 4}
        leaves_early.insist(OLD, "/logout")
        arrives.log_in(OLD)
        laptop.write(NEW, "newer")
        leaves_late.insist(NEW, "/logout")
        assert servers.copy(0, "--match", SESSIONS, "--sync-deletes") == {"stored": 1, "imported_earlier": 3, "deleted": 1}
        assert servers.copy(0, "--match", SESSIONS, "--sync-deletes") == {"imported_earlier": 4}
        for user in (laptop, phone, arrives):
            user.is_known(NEW)
        assert [user.ask(NEW, "/me")[0] for user in (leaves_early, leaves_late)] == [401, 401]

        recipe = {}
        exec(re.search(r"## Log out all devices.*?```python\n(.*?)```", PAGE.read_text(), re.DOTALL)[1], recipe)  # noqa: S102
        recipe["remember_existing"](new, SESSIONS, lambda session: pickle.loads(session).get("user"))
        recipe["log_out_everywhere"](new, "ann")
        assert [user.ask(NEW, "/me")[0] for user in (laptop, phone, arrives)] == [401, 401, 200]


def test_values_arrive_or_are_reported(servers):
    old, new = servers.clients(1)
    strings = {b"%d" % number: b"v" for number in range(1200)} | {b"\xff/\0": b"\xac\xed", b"empty": b"", b"largest": b"\xff" * 2**20}
    old.mset(strings)
    old.hset("hash", mapping={f"f{number}": b"\xac\xed" * number for number in range(200)} | {"count": 7})
    old.sadd("set", *range(600), "é")
    for key in ("0", "hash", "set"):
        old.expire(key, 5000)
    old.expire("1", 9_999_999_999)
    old.mset({"huge": b"x" * (2**20 + 1), "": "v", "..": "v"})
    old.lpush("queue", "job")
    old.sadd("binary", b"\xff")
    old.sadd("crowd", *range(10_001))
    old.hset("fading", "f", "v")
    old.execute_command("HEXPIRE", "fading", 5000, "FIELDS", 1, "f")
    report = servers.copy(1, status=1)
    assert report["stored"] == len(strings) + 2 == new.dbsize(), report
    assert {key for reason in report["skipped"].values() for key in reason["examples"]} == {"huge", "", "..", "queue", "binary", "crowd", "fading"}, report
    assert new.mget(list(strings)) == list(strings.values())
    assert (new.hgetall("hash"), new.smembers("set")) == (old.hgetall("hash"), old.smembers("set"))
    assert all(abs(new.expiretime(key) - old.expiretime(key)) < 30 for key in ("0", "hash", "set"))
    assert new.ttl("1") > 3_000_000_000 and new.ttl("2") == -1


def test_what_happened_in_atoll_stays(servers):
    old, new = servers.clients(2)
    old.mset({"newer": "old", "ended": "old", "renewed": "old"})
    for key in ("newer", "ended", "renewed"):
        new.set(key, "new")
    new.delete("ended")
    old.expire("renewed", 3)
    assert "stored" not in servers.copy(2)
    eventually("the key expires in Valkey", lambda: not old.exists("renewed"))
    assert servers.copy(2, "--sync-deletes") == {"imported_earlier": 2}
    assert "no key was found" in servers.cli("import", "redis-2", f"{servers.urls[OLD]}/9", "--sync-deletes")
    assert new.mget("newer", "ended", "renewed") == [b"new", None, b"new"]
    next(servers.clients(4)).set("key", "v")
    servers.copy(4)
    by_import, by_write = (servers.cli("--json", "bucket", "get", name).replace(name, "") for name in ("redis-4", "redis-2"))
    assert by_import == by_write, (by_import, by_write)
    servers.cli("put", "carts", "ann", "milk")
    assert "keeps siblings" in servers.cli("import", "carts", servers.urls[OLD], status=1)


def test_deletes_spare_sets_and_other_patterns(servers):
    old, new = servers.clients(3)
    old.mset({"sess:ann": "v", "other": "v"})
    old.sadd("sess:index", "ann")
    assert servers.copy(3) == {"stored": 3}
    old.delete("sess:ann", "other", "sess:index")
    assert "add --yes" in servers.cli("import", "redis-3", f"{servers.urls[OLD]}/3", "--sync-deletes", status=4)
    assert new.exists("sess:ann", "other") == 2
    servers.copy(3, "--sync-deletes", "--yes", "--match", "sess:*")
    assert [new.exists(key) for key in ("sess:ann", "other", "sess:index")] == [0, 1, 1]


def test_a_second_import_names_changes_and_another_address(servers):
    old, _ = servers.clients(7)
    old.mset({"changed": "a", "renewed": "a", "same": "a"})
    old.sadd("members", *range(200))
    servers.copy(7)
    old.set("changed", "b")
    old.expire("renewed", 900)
    # The set keeps its members in another order from now on.
    old.sadd("members", "x")
    old.srem("members", "x")
    assert sorted(servers.copy(7)["differing"]["examples"]) == ["changed", "renewed"]
    other = f"redis://[::ffff:{LOOPBACK}]:{servers.ports[OLD]}/7"
    assert f"imported from {LOOPBACK}:" in servers.cli("import", "redis-7", other, "--sync-deletes")


def test_passwords_and_tls_work(servers, tmp_path):
    certificate, key, port = tmp_path / "tls.crt", tmp_path / "tls.key", free_ports(LOOPBACK, [50]) + 50
    request = f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=valkey -addext subjectAltName=IP:{LOOPBACK} -addext basicConstraints=CA:FALSE"
    subprocess.run([*request.split(), "-out", certificate, "-keyout", key], check=True, capture_output=True)
    with valkey(tmp_path, "--tls-port", port, "--tls-cert-file", certificate, "--tls-key-file", key, "--tls-ca-cert-file", certificate) as plain:
        old = Redis(LOOPBACK, plain, 3)
        old.hset("session", "user", "ann")
        old.execute_command("ACL", "SETUSER", "reader", "on", ">s3/cret", "~*", "+@read", "+select", "+info")
        old.config_set("requirepass", "hunter2")
        tls, address = ("--source-ca", certificate, "--source-cert", certificate, "--source-key", key), f"{LOOPBACK}:{port}/3"
        assert "--source-ca" in servers.cli("import", "a", f"rediss://{address}", status=1)
        assert "REDISCLI_AUTH" in servers.cli("import", "a", f"rediss://{address}", *tls, status=1)
        assert "hunter3" not in servers.cli("import", "a", f"rediss://:hunter3@{address}", *tls, status=1)
        assert servers.cli("import", "a", f"rediss://{address}", *tls, REDISCLI_AUTH="hunter2") == "1 stored\n"
        old.config_set("tls-protocols", "TLSv1.2")
        assert servers.cli("import", "b", f"rediss://reader:s3%2Fcret@{address}", *tls) == "1 stored\n"
