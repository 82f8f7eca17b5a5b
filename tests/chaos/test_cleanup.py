"""The shortening of clocks and tombstone removal over days, in the two regions of `aging.py`."""

import contextlib
import itertools
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.chaos.aging import JUMP_S, Host, Regions
from tests.support.harness import eventually
from tests.support.http import fetch, request

pytestmark = [pytest.mark.aged, pytest.mark.isolated, pytest.mark.needs("faketime")]

ACTORS_MAX = 10
KEYS = [f"notes/{number}" for number in range(40)]


def test_a_key_that_is_never_idle_gets_a_short_clock(binary, tmp_path):
    with Regions.started(binary, tmp_path) as regions, ThreadPoolExecutor() as pool:
        name, stop, us = "views/home", threading.Event(), regions.clusters["us"]

        def increment(k):
            return request("POST", f"{us.url(k)}/v1/kv/{name}", json.dumps({"increment": 1}), {"Content-Type": "application/json"})

        def keep_busy(k):
            while not stop.is_set():
                # A jump of the clock times out the connections that are open.
                with contextlib.suppress(ConnectionError):
                    increment(k)

        for k in itertools.islice(itertools.cycle(us.numbers()), 60):
            if len(regions.record(name)[0]) > ACTORS_MAX + 3:
                break
            regions.restart(Host("us", k), us.binary)
            assert all(increment(k).status < 300 for _ in range(20))
        assert len(regions.record(name)[0]) > ACTORS_MAX + 3
        regions.settle()
        writers = [pool.submit(keep_busy, k) for k in us.numbers()]
        try:
            # The first scan is due within two days of a worker's start.
            regions.calendar.next_day()
            regions.calendar.next_day()
            regions.calendar.until("the clock is shortened", lambda: len(regions.record(name)[0]) <= ACTORS_MAX)
        finally:
            stop.set()
        for writer in writers:
            writer.result()


def let_minutes_pass(regions):
    """Long enough for hinted handoff, partition transfers and a comparison of the regions."""
    for _ in range(15):
        regions.calendar.jump(JUMP_S)
        time.sleep(1.5)


def delete_without_host_5(regions):
    """Cuts eu-5 off, deletes KEYS, force-removes the host, and waits until the tombstones are gone. The host stays cut off."""
    eu = regions.clusters["eu"]
    for key in KEYS:
        fetch("PUT", f"{eu.url(1)}/v1/kv/{key}?w=3&pw=3", "value")
    regions.settle()
    regions.split([Host("eu", 5)], days=3)
    eu.atoll("stage", "force-remove", "host-5")
    eu.atoll("commit", json.loads(eu.atoll("plan", "--json"))["plan"])
    for key in KEYS:
        eventually("the key is deleted", lambda key=key: fetch("DELETE", f"{eu.url(1)}/v1/kv/{key}"))
    let_minutes_pass(regions)
    regions.advance_settled_time()
    # The grace period begins when a store notes the settled time, which it does hourly.
    regions.calendar.next_day()
    let_minutes_pass(regions)
    regions.calendar.next_day()

    def are_removed():
        # A scan that finds the link down after the jump is repeated an hour later.
        let_minutes_pass(regions)
        return not any(regions.record(key)[0] for key in KEYS)

    regions.calendar.until("the tombstones are removed", are_removed)


def resurrected(cluster):
    """The keys that have their deleted value again."""

    def read(key):
        response = request("GET", f"{cluster.url(1)}/v1/kv/{key}?r=3")
        return response.status < 500 and response

    responses = {key: eventually(f"{key} can be read", lambda key=key: read(key)) for key in KEYS}
    assert all(response.status == 404 or response.body == b"value" for response in responses.values()), responses
    return [key for key, response in responses.items() if response.status == 200]


def test_a_force_removed_host_undoes_no_delete(binary, tmp_path):
    with Regions.started(binary, tmp_path) as regions:
        delete_without_host_5(regions)
        eu = regions.clusters["eu"]
        eu.cut([5], [6, 7, 8], replaces=True)
        regions.calendar.until("the host knows of its removal", lambda: eu.metric(5, "membership", "atoll_membership_removed") == 1)
        let_minutes_pass(regions)
        eu.heal()
        let_minutes_pass(regions)
        assert not resurrected(eu)
        assert not resurrected(regions.clusters["us"])


def test_another_region_refuses_a_force_removed_host(binary, tmp_path):
    with Regions.started(binary, tmp_path) as regions:
        delete_without_host_5(regions)
        regions.clusters["eu"].cut([5], [1, 2, 3, 4], replaces=True)
        let_minutes_pass(regions)
        eu = regions.clusters["eu"]
        assert eu.metric(5, "membership", "atoll_membership_removed") == 0
        eventually("the host is refused", lambda: "was force-removed" in request("GET", f"{eu.url(5)}/v1/regions").text)
        assert not resurrected(regions.clusters["us"])
