"""One of two regions returns from snapshots that are older than the tombstone grace period, before the link is back."""

import contextlib
import json
import shutil
import time

import pytest

from tests.chaos.sites import GRACE_S, SETTINGS, WORKER, Line
from tests.support.harness import eventually, until
from tests.support.hosts import ROUTER, STORAGE, Hosts
from tests.support.http import request

pytestmark = [pytest.mark.regions, pytest.mark.isolated]

KEYS = range(20)
BACKLOG = 3_000


def call(hosts, method, path, body=None, headers=None, port=ROUTER):
    """The status and the body of a response."""
    response = request(method, hosts.url(1, port) + path, body, {"X-Atoll-Timeout-Ms": "9000"} | (headers or {}), 30)
    return response.status, response.text


def write(hosts, method, prefix, body=None):
    for key in KEYS:
        status, text = call(hosts, method, f"/v1/kv/{prefix}{key}", body)
        assert status < 300, text


def add(hosts, prefix, item):
    write(hosts, "POST", prefix, json.dumps({"update": {item: {"increment": 1}}}))


def values(hosts, prefix):
    """The distinct values of the keys, or their statuses."""
    responses = (call(hosts, "GET", f"/v1/kv/{prefix}{key}") for key in KEYS)
    return {text if status == 200 else status for status, text in responses}


def attracts_clients(hosts):
    return call(hosts, "GET", "/servingz/region", port=ROUTER + 1)[0] == 200


def total(hosts, metric):
    return sum(hosts.metric(k, WORKER, metric) for k in hosts.numbers())


def stored_records(sites, prefixes):
    for node in (site.url(k, STORAGE) for site in sites for k in site.numbers()):
        for url in (f"{node}/v1/replica/kv/{prefix}{key}" for prefix in prefixes for key in KEYS):
            if (response := request("GET", url)).status != 404:
                yield f"{url}: {response.text}"


def restart(hosts, meanwhile):
    """Stops the whole region, and calls `meanwhile` with the folder of each host."""
    for k in hosts.numbers():
        hosts.kill(k)
    for k in hosts.numbers():
        meanwhile(hosts.data(k))
        hosts.start(k)
    for k in hosts.numbers():
        hosts.ready(k)


def restore(folder):
    shutil.rmtree(folder)
    shutil.move(f"{folder}.snapshot", folder)


def fill(eu, us):
    for here, name, there in ((eu, "us", us), (us, "eu", eu)):
        here.atoll("bucket", "set", "sessions", "--delete-wins")
        here.atoll("bucket", "set", "drafts", "--regions", "none")
        here.atoll("bucket", "set", "single", "--n", "1", "--wait")
        here.settings = SETTINGS | {WORKER: SETTINGS[WORKER] | {f"regions.{name}.routers": [there.url(k) for k in there.numbers()]}}
        restart(here, lambda _: None)
    eventually("linked", lambda: "in sync" in eu.atoll("region", "sync", "--wait", check=False))
    for prefix in ("notes/kept", "notes/gone", "sessions/gone", "sessions/again", "drafts/local", "single/kept", "single/gone"):
        write(us, "PUT", prefix, "old")
    # These sessions are in their second generation.
    write(us, "DELETE", "sessions/again")
    write(us, "PUT", "sessions/again", "old")
    for prefix in ("carts/kept", "carts/gone"):
        add(us, prefix, "book")
    eu.atoll("region", "sync", "--wait")


def send_backlog(eu, line):
    """A link that is down fails the health check, and moves no client. Its backlog is sent once."""
    line.cut()
    before = total(eu, "atoll_region_sent_total")
    eu.load("backlog", BACKLOG)
    eventually("degraded", lambda: "degraded" in eu.atoll("health"))
    assert "the link is down" in call(eu, "GET", "/v1/cluster/health")[1]
    eu.kill(1, "router")
    eu.start(1)
    eventually("a restarted router learns that its region is current", lambda: attracts_clients(eu))
    assert call(eu, "GET", "/v1/cluster/health", headers={"X-Atoll-Require-Serving": "caught-up"})[0] == 503
    line.heal()
    eu.atoll("region", "sync", "--wait")
    sent = total(eu, "atoll_region_sent_total") - before
    print(f"{sent:.0f} records were sent for a backlog of {BACKLOG}", flush=True)
    assert BACKLOG <= sent <= 1.1 * BACKLOG


def recover_without_one_host(eu, us, line):
    """A bucket with n=1 cannot sync while a host is down. All other buckets are served and replicated."""
    eu.kill(2)
    line.heal()
    eventually("other buckets are served", lambda: values(us, "notes/kept") == {"old"} and values(us, "notes/gone") == {404}, 180)
    write(us, "PUT", "notes/meanwhile", "new")
    eventually("other buckets replicate", lambda: values(eu, "notes/meanwhile") == {"new"})
    assert values(us, "single/gone") == {503} and not attracts_clients(us)
    eu.start(2)


def run(eu, us, line):
    fill(eu, us)
    # The snapshots lack deletes that are older than themselves.
    line.cut()
    deleted = ("notes/gone", "sessions/gone", "sessions/again", "carts/gone", "single/gone")
    for prefix in deleted:
        write(eu, "DELETE", prefix)
    time.sleep(30)
    restart(us, lambda folder: shutil.copytree(folder, f"{folder}.snapshot"))
    line.heal()
    eventually("in sync", lambda: "in sync" in eu.atoll("region", "sync", "--wait", check=False))
    add(eu, "carts/kept", "pen")
    send_backlog(eu, line)
    # The tombstones of sessions take two rounds.
    until("tombstones are removed", 6 * GRACE_S, lambda: next(stored_records((eu, us), deleted), True))
    write(eu, "PUT", "sessions/again", "new")

    line.cut()
    restart(us, restore)
    time.sleep(3)
    restart(us, lambda _: None)
    eventually("region-local buckets are served", lambda: values(us, "drafts/local") == {"old"})
    status, text = call(us, "GET", "/v1/kv/sessions/gone0")
    assert status == 503 and "grace period" in text, text
    assert attracts_clients(eu) and not attracts_clients(us)
    write(eu, "PUT", "sessions/again", "newer")
    status, text = call(us, "DELETE", "/v1/buckets/sessions")
    assert status == 503 and "outdated bucket properties" in text, text
    recover_without_one_host(eu, us, line)
    began = time.monotonic()
    eventually("us has caught up", lambda: attracts_clients(us), 180)
    print(f"us serves again {time.monotonic() - began:.0f} s after the last host is back", flush=True)
    add(us, "carts/gone", "lamp")
    expected = {"notes/kept": "old", "notes/gone": 404, "sessions/gone": 404, "sessions/again": "newer"}
    expected |= {"carts/kept": '{"book":1,"pen":1}', "carts/gone": '{"lamp":1}', "single/kept": "old", "single/gone": 404}
    for site in (us, eu):
        found = {prefix: values(site, prefix) for prefix in expected}
        assert found == {prefix: {value} for prefix, value in expected.items()}, found
        site.atoll("region", "sync", "--wait")
    assert values(us, "drafts/local") == {"old"}


def test_region_restored_from_old_snapshots(binary):
    with contextlib.ExitStack() as stack:
        eu = stack.enter_context(Hosts(binary, 3, settings=SETTINGS, partitions=16))
        us = stack.enter_context(Hosts(binary, 3, settings=SETTINGS, partitions=32, beside=eu))
        run(eu, us, Line(eu, us))
