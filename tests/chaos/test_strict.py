"""Strict quorums at a host that has missed a change of the ring or of n."""

import signal

import pytest

from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import fetch, get_json, request

pytestmark = [pytest.mark.ci, pytest.mark.chaos, pytest.mark.isolated]

# A request that must fail may use up its timeout.
BRIEFLY = "&timeout_ms=2000"


def test_outdated_ring_forms_no_second_quorum(binary):
    """Host 4 leaves while its agent is frozen. With host 3, it then has a majority of some keys' former owners."""
    with Hosts(binary, 4) as hosts:

        def url(k, key, quorum):
            return f"{hosts.url(k)}/v1/kv/carts/{key}?{quorum}=2"

        def owners(key):
            return {node["name"] for node in get_json(f"{hosts.url(1)}/v1/ring/preference?bucket=carts&key={key}")["list"][:3]}

        def has_moved(k):
            nodes = get_json(f"{hosts.url(k)}/v1/ring")["nodes"]
            return len({node["holds"] for node in nodes if node["status"] == "member"}) == 1

        keys = [key for key in range(100) if owners(key) >= {"host-3", "host-4"}][:3]
        assert keys
        hosts.processes[4, "membership"].send_signal(signal.SIGSTOP)
        hosts.atoll("stage", "leave", "host-4")
        hosts.atoll("commit", get_json(f"{hosts.url(1)}/v1/cluster/plan")["plan"])
        eventually("the other hosts hold everything", lambda: all(map(has_moved, (1, 2, 3))), 120)

        for key in keys:
            eventually("the new owners take the write", lambda key=key: fetch("PUT", url(1, key, "pw"), "book", {"Idempotency-Key": "book"}))
        hosts.cut([1, 2], [3, 4])
        for key in keys:
            # Host 4 has not released its partitions, so it is a second failed replica for the other side.
            assert request("PUT", url(1, key, "pw") + BRIEFLY, "mug").status in (503, 504)
            # The router of host 4 finds the unreachable hosts, and tries several coordinators.
            for _ in range(3):
                assert request("GET", url(4, key, "pr") + BRIEFLY).status in (503, 504)
            assert request("PUT", url(4, key, "pw") + BRIEFLY, "pen").status in (503, 504)

        hosts.heal()
        for key in keys:
            assert "book" in eventually("host 4 serves again", lambda key=key: (read := request("GET", url(4, key, "pr"))).status < 500 and read.text)


def test_lowered_n_forms_no_second_quorum(binary):
    with Hosts(binary, 3) as hosts:
        keys = (key for key in range(100) if get_json(f"{hosts.url(1)}/v1/ring/preference?bucket=carts&key={key}")["list"][0]["name"] == "host-1")
        url = f"{hosts.url(1)}/v1/kv/carts/{next(keys)}"
        hosts.cut([1], [2, 3])
        hosts.atoll("bucket", "set", "carts", "--n", "1", "--r", "1", "--w", "1", "--force")
        eventually("host 1 uses the new n", lambda: fetch("PUT", url, "book").headers["x-atoll-primaries"] == "1/1")
        assert request("PUT", f"{url}?pw=1{BRIEFLY}", "pen").status in (503, 504)
        hosts.heal()
        eventually("strict writes work again", lambda: fetch("PUT", f"{url}?pw=1", "pen"))
