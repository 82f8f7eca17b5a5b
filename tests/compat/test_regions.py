"""An upgraded region that is linked with a region on an early release."""

import secrets

import pytest

from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import request

pytestmark = [pytest.mark.upgrade, pytest.mark.isolated]


def test_sync_is_not_confirmed(binary, early_binary):
    """Writes replicate in both directions, but the older region cannot report whether it has sent them all."""
    shared = {"storage-node": {"cluster_secret": secrets.token_hex(32)}}
    with Hosts(early_binary, 3, settings=shared) as eu, Hosts(early_binary, 3, settings=shared, beside=eu) as us:
        eu.binary = str(binary)
        links = ((eu, "us", us), (us, "eu", eu))
        for here, name, there in links:
            here.settings = shared | {"anti-entropy-worker": {f"regions.{name}.routers": [there.url(1)]}}
            for step in (here.kill, here.start, here.ready):
                for k in here.numbers():
                    step(k)
        eventually("the link is up", lambda: [link["reachable"] for link in request("GET", f"{eu.url(1)}/v1/regions").json()] == [True], 60)
        for here, name, there in links:
            assert request("PUT", f"{here.url(1)}/v1/kv/carts/{name}", "book").status == 204
            url = f"{there.url(1)}/v1/kv/carts/{name}"
            eventually("the write arrives", lambda url=url: request("GET", url).text == "book", 60)
        eventually("the sync fails", lambda: "before 0.4.0" in request("GET", f"{eu.url(1)}/v1/regions/us/sync").text, 60)
