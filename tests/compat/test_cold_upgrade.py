"""Clusters below the lowest cluster version, which are upgraded as a whole."""

import json
import secrets
import shutil

import pytest

from tests.compat.test_upgrade import command, files
from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import get_json, post_json, request

pytestmark = [pytest.mark.upgrade, pytest.mark.isolated]


def restart(hosts, binary):
    hosts.binary = str(binary)
    for step in (hosts.stop, hosts.start, hosts.ready):
        for k in hosts.numbers():
            step(k)


def stored(hosts, k):
    return [files(hosts.data_dir(k, service)) for service in ("membership", "storage-node")]


def says_why_it_waits(hosts, k, binary, reason):
    """The stopped host `k` starts, gives the reason, and serves nothing."""
    hosts.binary = str(binary)
    hosts.start(k)
    for service in ("membership", "storage-node", "router"):
        eventually(f"{service} says why it waits", lambda service=service: reason in hosts.log(k, service))
    assert eventually("the router responds", lambda: request("PUT", f"{hosts.url(k)}/v1/kv/carts/refused", "book").status) == 503


def waits(hosts, k, binary, reason):
    """The same, and it changes no file."""
    before = stored(hosts, k)
    says_why_it_waits(hosts, k, binary, reason)
    assert stored(hosts, k) == before


@pytest.mark.parametrize("is_last_release", [False, True])
def test_unfinalized_cluster(early_binary, old_binary, binary, is_last_release):
    with Hosts(early_binary, 3) as hosts:
        previous = old_binary if is_last_release else early_binary
        restart(hosts, previous)
        likes = f"{hosts.url(1)}/v1/kv/likes/a"
        eventually("a counter is changed", lambda: post_json(f"{likes}?return_body&w=all", {"increment": 1}, {"Idempotency-Key": "first"}))
        note = f"{hosts.url(1)}/v1/kv/notes/a?w=all"
        context = request("PUT", note, "one", {"Idempotency-Key": "replaced"}).headers["x-atoll-context"]
        assert request("PUT", note, "two", {"X-Atoll-Context": context}).status == 204

        hosts.stop(3)
        waits(hosts, 3, binary, "an older release runs on host-1, host-2")
        assert post_json(f"{likes}?return_body", {"increment": 1}) == 2
        if is_last_release:
            advice = command(hosts, str(binary), "upgrade", "status").stderr
            assert "host-3 runs 0.11.0 too early" in advice and "remove it" not in advice and "all hosts are upgraded" not in advice, advice
        hosts.stop(3)
        hosts.binary = str(previous)
        hosts.start(3)
        hosts.ready(3)
        eventually("the host has gone back", lambda: get_json(f"{hosts.url(3)}/v1/kv/likes/a?r=all") == 2)

        for k in hosts.numbers():
            hosts.stop(k)
        waits(hosts, 1, binary, "waiting for host-2, host-3")
        hosts.start(2)
        eventually("a majority serves", lambda: get_json(likes) == 2)
        assert post_json(f"{likes}?return_body", {"increment": 1}) == 3
        assert get_json(f"{hosts.url(1)}/v1/cluster/upgrade")["cluster_version"] == 8
        # The early release has not stored its idempotency keys.
        if is_last_release:
            assert request("PUT", note.replace("all", "2"), "one", {"Idempotency-Key": "replaced"}).status == 204
            assert request("GET", f"{hosts.url(1)}/v1/kv/notes/a").text == "two"

        hosts.binary = str(previous)
        hosts.start(3)
        if is_last_release:
            eventually("the last release takes the version", lambda: get_json(f"{hosts.url(3)}/v1/ring")["cluster_version"] == 8)
        else:
            eventually("the early release is refused", lambda: "finalized at cluster version 8" in hosts.log(3, "membership"))
        hosts.kill(3)
        hosts.binary = str(binary)
        hosts.start(3)
        hosts.ready(3)
        eventually("the last host has joined them", lambda: get_json(f"{hosts.url(3)}/v1/kv/likes/a?r=all") == 3)


def test_lost_and_recovered_membership_files(early_binary, binary):
    """Host 3 has lost its agent's directory, and the other agents find their files only after their start."""
    with Hosts(early_binary, 3) as hosts:
        assert request("PUT", f"{hosts.url(1)}/v1/kv/carts/a?w=all", "book").status == 204
        for k in hosts.numbers():
            hosts.stop(k)
        shutil.rmtree(hosts.data_dir(3, "membership"))
        for k in (1, 2):
            file = hosts.data_dir(k, "membership") / "membership.redb"
            file.rename(file.with_suffix(".redb.damaged-needed"))
        hosts.binary = str(binary)

        def is_served():
            for k in hosts.numbers():
                hosts.start(k)
            return request("GET", f"{hosts.url(1)}/v1/kv/carts/a?r=all").text == "book"

        eventually("all replicas serve", is_served, 120, 1)


def test_region_that_lags(binary, early_binary):
    """The link is down with its reason, and each region gets the writes of the other once both are upgraded."""
    shared = {"storage-node": {"cluster_secret": secrets.token_hex(32)}}
    with Hosts(early_binary, 3, settings=shared) as eu, Hosts(early_binary, 3, settings=shared, beside=eu) as us:
        links = ((eu, "us", us), (us, "eu", eu))
        for here, name, there in links:
            here.settings = shared | {"anti-entropy-worker": {f"regions.{name}.routers": [there.url(1)]}}
            restart(here, early_binary)
        eventually("the link is up", lambda: [link["reachable"] for link in get_json(f"{eu.url(1)}/v1/regions")] == [True], 60)
        restart(eu, binary)
        eventually("the link says why it is down", lambda: "`atoll upgrade finalize` there" in request("GET", f"{eu.url(1)}/v1/regions").text, 60)
        for here, name, _ in links:
            url = f"{here.url(1)}/v1/kv/carts/{name}"
            eventually("a cart is written", lambda url=url: post_json(f"{url}?return_body", {"add": ["book"]}))
        restart(us, binary)
        for _, name, there in links:
            url = f"{there.url(1)}/v1/kv/carts/{name}"
            eventually("the cart arrives", lambda url=url: get_json(url) == ["book"], 120)


def test_finalized_cluster_with_an_unfinalized_region(binary, old_binary, early_binary):
    """Such a cluster still writes the old formats for the other region, so a host of this build does not join it."""
    shared = {"storage-node": {"cluster_secret": secrets.token_hex(32)}}
    with Hosts(early_binary, 3, settings=shared) as eu, Hosts(early_binary, 3, settings=shared, beside=eu) as us:
        for here, name, there in ((eu, "us", us), (us, "eu", eu)):
            here.settings = shared | {"anti-entropy-worker": {f"regions.{name}.routers": [there.url(1)]}}
            restart(here, old_binary)

        def linked():
            return [link["reachable"] for link in get_json(f"{eu.url(1)}/v1/regions")] == [True]

        def finalize(hosts):
            eventually("finalized", lambda: post_json(f"{hosts.url(1)}/v1/cluster/upgrade/finalize", {}))

        eventually("the link is up", linked, 60)
        finalize(eu)
        eventually("all hosts have the version", lambda: all(get_json(f"{eu.url(k)}/v1/ring")["cluster_version"] == 8 for k in eu.numbers()))
        reason = "has not seen all its linked regions at version 8"
        eu.stop(3)
        says_why_it_waits(eu, 3, binary, reason)
        eu.stop(3)
        eu.binary = str(old_binary)
        eu.start(3)
        eu.ready(3)
        warnings = json.loads(command(eu, str(binary), "upgrade", "status", "--json").stdout)["warnings"]
        assert any(reason in warning for warning in warnings), warnings

        # An agent without its files learns of the region only from its peers, and exits once.
        eu.stop(3)
        shutil.rmtree(eu.data_dir(3, "membership"))
        eu.binary = str(binary)
        logged = len(eu.log(3, "membership"))

        def waits_again():
            eu.start(3)
            return reason in eu.log(3, "membership")[logged:]

        eventually("the empty agent waits", waits_again, 120, 1)

        finalize(us)
        eu.ready(3)
        assert get_json(f"{eu.url(3)}/v1/cluster/upgrade")["cluster_version"] == 8
        post_json(f"{eu.url(3)}/v1/kv/carts/a?return_body", {"add": ["book"]})
        eventually("the cart arrives", lambda: get_json(f"{us.url(1)}/v1/kv/carts/a") == ["book"], 120)
