"""Commands on sessions succeed while one disk stalls, and nothing is undone or repeated when it resumes."""

import concurrent.futures
import signal
import time

import pytest

from tests.chaos.faults import Faults
from tests.chaos.test_health import is_healthy
from tests.sessions.stories import REDIS, SETTINGS
from tests.support.harness import eventually
from tests.support.hosts import STORAGE, Hosts
from tests.support.http import fetch, get_json, request
from tests.support.resp import Connection

pytestmark = [pytest.mark.chaos, pytest.mark.isolated, pytest.mark.needs("gcc")]

USERS = 24
EXPIRY = 4_000_000_000
# The command that meets the stall, and a later one that it must not undo.
PAIRS = [
    ("HMSET {} name old", "HSET {} name new"),
    ("HMSET {} token old", "HDEL {} token"),
    (f"EXPIREAT {{}} {EXPIRY + 99}", f"EXPIREAT {{}} {EXPIRY}"),
    ("HINCRBY {} views 1", "HINCRBY {} views 1"),
]


def key_of(user):
    return f"spring:session:sessions:{user}"


def run(hosts, user, commands):
    with Connection(hosts.ip(user % 3 + 1), REDIS) as redis:
        replies = [redis.ask(*command.format(key_of(user)).split()) for command in commands]
    assert not any(reply.is_error() for reply in replies), (commands, replies)
    return replies


def visit(hosts, user):
    first = user % len(PAIRS)
    commands = [command for pair in PAIRS[first:] + PAIRS[:first] for command in pair]
    run(hosts, user, commands + ["DEL {}"] * (user % 5 == 0))


def test_stalled_coordinator(binary, tmp_path):
    faults = Faults(tmp_path)
    with Hosts(binary, 3, settings=SETTINGS, environment=faults.environment) as hosts:
        hosts.atoll("bucket", "set", "redis-0", "--delete-wins")
        eventually("the cluster is healthy", lambda: is_healthy(hosts))
        for user in range(USERS):
            run(hosts, user, ["HMSET {} creationTime 1"])

        faults.file("sync", 3).write_text("2")
        run(hosts, USERS, ["SET {} blocks-the-writer"])
        with concurrent.futures.ThreadPoolExecutor(USERS) as pool:
            list(pool.map(lambda user: visit(hosts, user), range(USERS)))
        faults.file("sync", 3).write_text("0")
        eventually("the writer has resumed", lambda: request("PUT", f"{hosts.url(3)}/v1/kv/b/k?w=all", b"v").status == 204)

        assert "atoll_coordinator_withdrawn_total 0\n" not in fetch("GET", f"{hosts.url(3, STORAGE + 1)}/metrics").text
        for user in range(USERS):
            url = f"{hosts.url(3)}/v1/kv/redis-0/{key_of(user)}?r=all"
            if user % 5 == 0:
                assert request("GET", url).status == 404
            else:
                assert get_json(url) == {"creationTime": "1", "name": "new", "views": 2}
                assert int(run(hosts, user, ["EXPIRETIME {}"])[0].body) == EXPIRY


@pytest.mark.parametrize("stall_s", [0.4, 1.5])
def test_a_hedged_write_undoes_nothing_when_it_resumes(binary, tmp_path, stall_s):
    """The stalls end before the deadline of the first attempt, so its coordinator still applies it. Its clock is ahead."""
    cases = [
        ("SET {} old", "SET {} new", "GET {}", b"new"),
        (f"SET {{}} old EXAT {EXPIRY + 99}", f"EXPIREAT {{}} {EXPIRY}", "EXPIRETIME {}", str(EXPIRY).encode()),
        ("DEL {}", "SET {} new", "GET {}", b"new"),
        ("DEL {}", "HMSET {} creationTime 2", "HGET {} creationTime", b"2"),
    ]
    faults = Faults(tmp_path)
    faults.set_clock(3, 0.4)
    with Hosts(binary, 3, settings=SETTINGS, environment=faults.environment) as hosts:
        hosts.atoll("bucket", "set", "redis-0", "--delete-wins")
        eventually("the cluster is healthy", lambda: is_healthy(hosts))
        for user in range(USERS):
            run(hosts, user, ["SET {} first"])

        faults.file("sync", 3).write_text("2")
        run(hosts, USERS, ["SET {} blocks-the-writer"])
        with concurrent.futures.ThreadPoolExecutor(USERS) as pool:
            visits = pool.map(lambda user: run(hosts, user, cases[user % len(cases)][:2]), range(USERS))
            time.sleep(stall_s)
            faults.file("sync", 3).write_text("0")
            list(visits)
        eventually("the writer has resumed", lambda: request("PUT", f"{hosts.url(3)}/v1/kv/b/k?w=all", b"v").status == 204)

        for user in range(USERS):
            request("GET", f"{hosts.url(3)}/v1/kv/redis-0/{key_of(user)}?r=all")
            *commands, query, expected = cases[user % len(cases)]
            assert run(hosts, user, [query])[0].body == expected, commands


def test_the_hedged_removal_of_a_hash_does_not_undo_the_next_value(binary, tmp_path):
    faults = Faults(tmp_path)
    with Hosts(binary, 3, settings=SETTINGS, environment=faults.environment) as hosts:
        hosts.atoll("bucket", "set", "redis-0", "--delete-wins")
        eventually("the cluster is healthy", lambda: is_healthy(hosts))
        for user in range(USERS):
            run(hosts, user, ["HSET {} token old"])

        faults.file("sync", 3).write_text("2")
        run(hosts, USERS, ["SET {} blocks-the-writer"])
        with concurrent.futures.ThreadPoolExecutor(USERS) as pool:
            visits = pool.map(lambda user: run(hosts, user, ["HDEL {} token", "SET {} new"]), range(USERS))
            time.sleep(0.4)
            faults.file("sync", 3).write_text("0")
            list(visits)
        eventually("the writer has resumed", lambda: request("PUT", f"{hosts.url(3)}/v1/kv/b/k?w=all", b"v").status == 204)

        values = [request("GET", f"{hosts.url(3)}/v1/kv/redis-0/{key_of(user)}?r=all").body for user in range(USERS)]
        assert values == [b"new"] * USERS


def test_a_hedged_login_wins_although_its_coordinator_missed_the_logout(binary, tmp_path):
    # Without hints and anti-entropy, host 3 stays behind.
    settings = SETTINGS | {"storage-node": {"hints.max": 1}, "anti-entropy-worker": {"exchange_interval_s": 3600}}
    # These users visit host 3.
    users = range(2, 3 * USERS, 3)
    with Hosts(binary, 3, settings=settings) as hosts:
        hosts.atoll("bucket", "set", "redis-0", "--delete-wins")
        eventually("the cluster is healthy", lambda: is_healthy(hosts))
        hosts.kill(3, "storage-node")
        for user in users:
            assert request("DELETE", f"{hosts.url(1)}/v1/kv/redis-0/{key_of(user)}").status == 204
        hosts.start(3)
        for host in hosts.numbers():
            hosts.kill(host, "anti-entropy-worker")
        eventually("host 3 takes writes", lambda: request("PUT", f"{hosts.url(3)}/v1/kv/b/k?w=all", b"v").status == 204)

        def send(number, *targets):
            for host in targets:
                hosts.processes[host, "storage-node"].send_signal(number)

        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            for user in users:
                # Host 3 begins the login and then freezes, so that only the hedge can finish it.
                send(signal.SIGSTOP, 1, 2)
                login = pool.submit(run, hosts, user, ["SET {} new"])
                time.sleep(0.15)
                send(signal.SIGSTOP, 3)
                send(signal.SIGCONT, 1, 2)
                concurrent.futures.wait([login], timeout=1)
                send(signal.SIGCONT, 3)
                login.result()
                time.sleep(0.5)

        assert [user for user in users if request("GET", f"{hosts.url(1)}/v1/kv/redis-0/{key_of(user)}?r=all").status != 200] == []
