"""`atoll raise-replicas` in linked regions that began with one replica."""

import subprocess

import pytest

from tests.chaos.ordinary import Shop
from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import get_json

pytestmark = [pytest.mark.regions, pytest.mark.isolated]


class Single(Hosts):
    spacing = 1


def props(region, bucket):
    found = get_json(f"{region.url(1)}/v1/buckets/{bucket}")["props"]
    return found["n"], found["pr"], found["pw"]


def test_both_regions_get_three_replicas_while_a_shop_works(binary):
    with Single(binary, 3, partitions=16) as eu, Single(binary, 3, founders=2, beside=eu, partitions=16) as us:
        eu.atoll("region", "link", "us", us.url(1), "--local-name", "eu")
        eu.atoll("bucket", "set", "sessions", "--delete-wins", "--ttl-s", "1h")
        eu.atoll("bucket", "set", "cache", "--ttl-s", "1h")
        eventually("us has the buckets", lambda: props(us, "sessions") == (1, 1, 1))
        refused = subprocess.run([binary, "--endpoint", eu.url(1), "raise-replicas"], capture_output=True, text=True, check=False)
        assert (refused.returncode, "us has 2" in refused.stderr) == (4, True), refused.stderr
        assert props(eu, "sessions") == (1, 1, 1)

        us.atoll("join", "host-3", "--wait")
        eventually("eu knows of the host", lambda: get_json(f"{eu.url(1)}/v1/regions")[0]["hosts"] == 3)
        shop = Shop(us)
        shop.thread.start()
        try:
            for region in (eu, us, eu):
                region.atoll("raise-replicas", "--keep", "cache", "--timeout-s", "240")
            for region in (eu, us):
                eventually("the region is healthy", lambda it=region: get_json(f"{it.url(1)}/v1/cluster/health")["status"] == "healthy", 180)
                assert [props(region, name) for name in ("sessions", "carts", "cache")] == [(3, 2, 2), (3, 0, 0), (1, 0, 0)]
            assert shop.take_failures() == []
        finally:
            shop.is_over.set()
            shop.thread.join()
        us.atoll("region", "sync", "--wait")
        shop.site = eu
        shop.check()
