"""A new cluster whose founders run different releases."""

import pytest

from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import get_json, post_json, request

pytestmark = [pytest.mark.upgrade, pytest.mark.isolated]


class AutoJoining(Hosts):
    def __init__(self, binary, count):
        founders = [f"host-{k + 1}" for k in range(count)]
        super().__init__(binary, count, settings={"membership": {"join.auto": True, "join.founders": founders}})

    def found(self):
        for k in self.numbers():
            self.ready(k)


@pytest.mark.parametrize("kind", [Hosts, AutoJoining])
def test_older_founder_is_admitted(binary, old_binary, kind):
    """The cluster starts at the version of the older host, which stores data and can be upgraded later."""
    hosts = kind(binary, 3)
    hosts.binaries[2] = str(old_binary)
    with hosts:
        cart, upgrade = f"{hosts.url(2)}/v1/kv/carts/bob", f"{hosts.url(1)}/v1/cluster/upgrade"
        eventually("all replicas acknowledge", lambda: request("POST", f"{cart}?w=3&pw=3", '{"add":["book"]}').status == 204)
        assert get_json(upgrade)["cluster_version"] == 8
        hosts.stop(2)
        del hosts.binaries[2]
        hosts.start(2)
        hosts.ready(2)
        assert eventually("the upgrade is finalized", lambda: post_json(f"{upgrade}/finalize", {}))["cluster_version"] == 9
        assert get_json(cart) == ["book"]
