"""Conditional writes that race, on healthy clusters and amid failures. The clients run the code of docs/once.md."""

import collections
import itertools
import json
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.chaos.ordinary import Day, Site
from tests.examples import once
from tests.support.harness import eventually
from tests.support.http import fetch, get_json, request

pytestmark = [pytest.mark.chaos, pytest.mark.isolated]

RACERS = 4
# Codes that are issued before the race for them begins.
ROUND = 100


@pytest.fixture(autouse=True)
def client_library(python_client, monkeypatch):
    monkeypatch.syspath_prepend(python_client)


def set_up(site):
    for arguments in once.setup():
        site.atoll(*arguments)
    eventually("all routers know the buckets", lambda: all(get_json(f"{site.url(k)}/v1/buckets/stock").get("delete_wins") for k in site.numbers()))


def open_servers(site, count, timeout_s):
    urls = [site.url(k) for k in site.numbers()]
    return [once.load(urls[place % len(urls) :] + urls[: place % len(urls)], timeout_s) for place in range(count)]


def together(count, work):
    with ThreadPoolExecutor(count) as pool:
        return list(pool.map(work, range(count)))


def race(servers, count):
    """All servers redeem each of `count` codes at once. Returns how many codes were granted how often, and the errors."""
    grants, errors, gate = collections.Counter(), collections.Counter(), threading.Barrier(len(servers))

    def issue(number):
        server = servers[number % len(servers)]
        return eventually("a code is issued", lambda: server.issue_code({"number": number}, 3600), tolerated=(server.AtollError,))

    def redeem_all(server, codes):
        granted = []
        for code in codes:
            gate.wait()
            try:
                granted.append(server.redeem(code) is not None)
            except server.AtollError as error:
                errors[error.code, error.outcome] += 1
                granted.append(False)
                time.sleep(0.05)
        return granted

    for _ in range(count // ROUND):
        with ThreadPoolExecutor(len(servers)) as pool:
            codes = list(pool.map(issue, range(ROUND)))
            results = list(pool.map(redeem_all, servers, itertools.repeat(codes)))
        grants.update(map(sum, zip(*results, strict=True)))
    return grants, errors


def disturb(day, is_over):
    """Kills, freezes and cuts off one host after another, until `is_over`. A host joins after the first of each."""
    site = day.site

    def kill(k):
        site.kill(k)
        time.sleep(1)
        site.start(k)
        site.ready(k)

    def freeze(k):
        site.signal(k, signal.SIGSTOP)
        time.sleep(day.random.choice([0.3, 0.7, 3]))
        site.signal(k, signal.SIGCONT)

    def cut_off(k):
        if others := [other for other in site.running if other != k]:
            site.cut([k], others)
            time.sleep(day.random.choice([0.7, 3]))
            site.heal()

    for number, fault in enumerate(itertools.cycle([kill, freeze, cut_off, freeze])):
        fault(day.random.choice(site.running))
        if number == 2:
            eventually("the cluster is healthy", lambda: site.health(1)["status"] == "healthy")
            day.join()
        if number > 2 and is_over.is_set():
            return number + 1
        time.sleep(1.5)


@pytest.mark.parametrize(("size", "count"), [pytest.param(3, 300, marks=pytest.mark.ci), (1, 10_000), (3, 10_000), (6, 10_000)])
def test_no_code_is_redeemed_twice(binary, seed, size, count):
    with Site(binary, size) as site:
        set_up(site)
        assert race(open_servers(site, RACERS, 60), count) == ({1: count}, {})

        is_over = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            faults = pool.submit(disturb, Day(site, binary, seed), is_over)
            try:
                grants, errors = race(open_servers(site, RACERS, 5), count)
            finally:
                is_over.set()
        print(f"{faults.result()} faults; codes by their grants: {dict(grants)}; errors: {dict(errors)}")
        assert set(grants) <= {0, 1}
        assert grants[1] > count * 0.9


@pytest.mark.parametrize("size", [1, pytest.param(3, marks=pytest.mark.ci), 6])
def test_simultaneous_updates_lose_nothing(binary, size):
    with Site(binary, size) as site:
        site.atoll("bucket", "set", "sessions", "--delete-wins", "--ttl-s", "30m")
        site.atoll("bucket", "set", "profiles", "--reconciliation", "lww")
        set_up(site)
        servers = open_servers(site, 16, 60)
        for name in ("sessions", "profiles"):

            def add_items(place, name=name):
                bucket = servers[place].client.bucket(name)
                for item in range(50 * place, 50 * place + 50):
                    bucket.update("shared", lambda versions, item=item: [*(versions[0].json() if versions else []), item])

            together(len(servers), add_items)
            assert sorted(servers[0].client.bucket(name).get("shared").json()) == list(range(800))


@pytest.mark.ci
def test_retries_double_clicks_and_a_frozen_host(binary):
    with Site(binary, 3) as site:
        set_up(site)

        def write(k, path, condition, name):
            return request("PUT", f"{site.url(k)}/v1/kv/{path}", name, {**condition, "Idempotency-Key": name})

        absent = {"If-None-Match": "*"}
        for bucket, number in itertools.product(("stock", "notes"), range(20)):
            path = f"{bucket}/{number}"
            clicks = together(2, lambda place, path=path: write(place + 1, path, absent, "first"))
            assert [click.status for click in clicks] == [204, 204]
            explained = fetch("GET", f"{site.url(3)}/v1/kv/{path}?r=all&explain").json()
            # The third replica may not have the write yet.
            assert max(len(replica.get("siblings", ())) for replica in explained["replicas"]) == 1
            etag = fetch("GET", f"{site.url(3)}/v1/kv/{path}").headers["etag"]
            assert write(3, path, {"If-Match": etag}, "second").status == 204
            assert [write(k, path, absent, "first").status for k in (1, 2, 3)] == [204] * 3
            assert fetch("GET", f"{site.url(1)}/v1/kv/{path}").text == "second"

        for k in site.running:
            site.stop(k)
            site.start(k)
            site.ready(k)
        retry = write(1, "stock/0", absent, "first")
        assert (retry.status, retry.json()["outcome"]) == (504, "unknown")
        eventually("the only version proves its success", lambda: write(1, "stock/0", {"If-Match": etag}, "second").status == 204)

        site.signal(3, signal.SIGSTOP)
        for number in range(20):
            racers = together(2, lambda place, number=number: write(place + 1, f"stock/frozen-{number}", absent, f"racer-{place}"))
            assert [racer.status for racer in racers].count(204) == 1, racers
        site.signal(3, signal.SIGCONT)


@pytest.mark.ci
def test_both_sides_of_a_partition_take_a_sloppy_write(binary):
    with Site(binary, 4) as site:
        site.cut([1, 2], [3, 4])
        for key in range(6):

            def create(k, key=key):
                headers = {"If-None-Match": "*", "Idempotency-Key": f"side-{k}"}
                return eventually("the write succeeds", lambda: fetch("PUT", f"{site.url(k)}/v1/kv/carts/{key}?timeout_ms=2000", "book", headers))

            assert [create(k).headers["x-atoll-hinted"] for k in (1, 3)].count("0") <= 1


@pytest.mark.ci
def test_simultaneous_changes_of_a_bucket_are_all_kept(binary):
    changes = [{"delete_wins": True}, {"ttl_s": 1800}, {"notfound_ok": True}]
    with Site(binary, 3) as site:

        def change(number, count):
            def send(place):
                return request("PATCH", f"{site.url(place + 1)}/v1/buckets/b{number}", json.dumps(changes[place]), {"Content-Type": "application/json"})

            statuses = [response.status for response in together(count, send)]
            assert 200 in statuses and set(statuses) <= {200, 409}
            accepted = {name: value for one, status in zip(changes, statuses, strict=False) if status == 200 for name, value in one.items()}

            def has_all():
                bucket = get_json(f"{site.url(1)}/v1/buckets/b{number}")
                return accepted.items() <= (bucket | bucket["props"]).items()

            eventually("the accepted changes are kept", has_all, 20)

        for number in range(10):
            change(number, 3)
        site.signal(3, signal.SIGSTOP)
        for number in range(10, 13):
            change(number, 2)
        site.signal(3, signal.SIGCONT)
