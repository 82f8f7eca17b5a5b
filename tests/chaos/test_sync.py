"""A sync between regions that cannot finish."""

import pytest

from tests.chaos.sites import WORKER
from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import request

pytestmark = [pytest.mark.regions, pytest.mark.isolated]


def test_dead_worker(binary):
    """The sync fails and names the host whose outbox is stuck. It succeeds once the worker is back."""
    with Hosts(binary, 3) as eu, Hosts(binary, 3, beside=eu) as us:
        eu.atoll("region", "link", "us", us.url(1), "--local-name", "eu")
        eu.kill(3, WORKER)
        for key in range(100):
            assert request("PUT", f"{eu.url(3)}/v1/kv/carts/{key}", "book").status == 204

        def is_refused():
            response = request("GET", f"{eu.url(1)}/v1/regions/us/sync")
            return response.status == 503 and "3: its worker does not respond" in response.text

        eventually("the sync names the dead worker", is_refused)
        eu.start(3)
        eu.atoll("region", "sync", "--wait")
