"""A bucket's strict quorums act as majorities if they overlap. Those of a request do not."""

from pathlib import Path

import pytest

from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import request

pytestmark = [pytest.mark.chaos, pytest.mark.isolated]


def test_one_replica_is_enough_only_on_request(binary: Path) -> None:
    with Hosts(binary, 3) as hosts:
        hosts.atoll("bucket", "set", "reads", "--r", "1", "--pr", "1", "--pw", "3")
        hosts.atoll("bucket", "set", "writes", "--w", "1", "--pr", "3", "--pw", "1")
        url = f"{hosts.url(1)}/v1/kv"
        eventually("all hosts have the value", lambda: request("PUT", f"{url}/reads/k?pw=3", "x").status == 204)
        for k in (2, 3):
            hosts.stop(k)
        eventually("a read needs a majority", lambda: request("GET", f"{url}/reads/k").status == 503)
        eventually("so does a write", lambda: request("PUT", f"{url}/writes/k", "x").status == 503)
        assert request("GET", f"{url}/reads/k?pr=1").text == "x"
        assert request("PUT", f"{url}/writes/k?pw=1", "x").status == 204
        assert request("DELETE", f"{url}/reads/k?w=1&pw=1").status == 204
