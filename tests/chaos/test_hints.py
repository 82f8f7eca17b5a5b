"""Hints that are older than `hints.max_age_s`."""

import time

import pytest

from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import fetch, get_json

pytestmark = [pytest.mark.chaos, pytest.mark.isolated]


def test_a_write_on_fallbacks_outlasts_a_long_partition(binary):
    with Hosts(binary, 5, settings={"storage-node": {"hints.max_age_s": 1}}) as hosts:
        preference = get_json(f"{hosts.url(1)}/v1/ring/preference?bucket=carts&key=alice")["list"]
        owners = [int(node["name"].removeprefix("host-")) for node in preference[:3]]
        fallbacks = [k for k in hosts.numbers() if k not in owners]

        def hints():
            return [hosts.metric(k, "storage-node", "atoll_hints") for k in fallbacks]

        hosts.cut(owners, fallbacks)
        eventually("the fallbacks take the write", lambda: fetch("PUT", f"{hosts.url(fallbacks[0])}/v1/kv/carts/alice", "book", {"Idempotency-Key": "1"}))
        time.sleep(5)
        assert all(hints()), "the only copies were dropped"

        for k in owners[1:]:
            hosts.kill(k)
        hosts.heal()
        time.sleep(5)
        assert any(hints()), "the write is left on one disk"

        hosts.start(owners[1])
        eventually("the hints for the dead replica expire", lambda: not any(hints()))
        assert sum(hosts.metric(k, "storage-node", "atoll_hints_dropped_total") for k in fallbacks)
        for k in fallbacks:
            hosts.kill(k)
        assert eventually("the replica has it", lambda: fetch("GET", f"{hosts.url(owners[0])}/v1/kv/carts/alice?r=1")).text == "book"
