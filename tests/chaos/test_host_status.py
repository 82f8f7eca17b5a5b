"""A host serves only with the cluster's time and settings, and the store stays writeable while it lacks them."""

import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.chaos.faults import Faults, fill, mount_new, state
from tests.support.harness import eventually
from tests.support.hosts import ROUTER, SERVICES, STORAGE, WORKER, Hosts
from tests.support.http import fetch, get_json, request
from tests.support.resp import Connection

pytestmark = [pytest.mark.chaos, pytest.mark.isolated, pytest.mark.needs("gcc")]

REDIS = 7702


def has_status(hosts, k, status, port=STORAGE):
    return f'atoll_host_status{{status="{status}"}} 1' in fetch("GET", f"{hosts.url(k, port + 1)}/metrics").text


def serving(hosts, k):
    return request("GET", f"{hosts.url(k, ROUTER + 1)}/servingz")


def send(hosts, k, method, path, body=None):
    return fetch(method, f"{hosts.url(k)}/v1/kv/{path}", body, {"X-Atoll-Timeout-Ms": "20000"}, 30)


def add_to_carts(hosts, item):
    for n in range(40):
        send(hosts, n % 2 + 1, "POST", f"carts/{n}", f'{{"add":["{item}"]}}')


def test_start_with_a_fast_clock(binary, tmp_path):
    """By that clock all carts have expired. The host starts with its agent, and then while all agents are down."""
    faults = Faults(tmp_path)
    with Hosts(binary, 3, environment=faults.environment) as hosts:
        hosts.atoll("bucket", "set", "carts", "--ttl-s", "1h", "--feed-s", "1h")
        hosts.atoll("bucket", "set", "single", "--n", "1", "--wait")
        add_to_carts(hosts, "book")
        cursor = eventually("the feed starts", lambda: get_json(f"{hosts.url(1)}/v1/feeds/carts"))["cursor"]
        poll = lambda: request("GET", f"{hosts.url(3)}/v1/feeds/carts?cursor={cursor}").status
        hosts.stop(3)
        faults.set_clock(3, 7200)
        hosts.start(3)
        with ThreadPoolExecutor() as pool:
            started = pool.submit(hosts.ready, 3)
            add_to_carts(hosts, "cup")
            while not started.done():
                add_to_carts(hosts, "cup")
            started.result()
        assert poll() != 410

        hosts.kill(1, "membership")
        hosts.kill(2, "membership")
        hosts.stop(3)
        hosts.start(3)
        hosts.kill(3, "membership")
        eventually("it serves from its cached ring", lambda: has_status(hosts, 3, "unchecked") and serving(hosts, 3).status == 200)
        eventually("it is a replica", lambda: send(hosts, 1, "PUT", "notes/a?pw=3", "x"))
        add_to_carts(hosts, "pen")
        assert poll() == 503
        for n in range(40):
            assert send(hosts, 3, "GET", f"carts/{n}?r=all").json() == ["book", "cup", "pen"]
            send(hosts, 1, "PUT", f"single/{n}", "only copy")
            assert "pen" in hosts.atoll("get", "carts", str(n), "--mode", "partition-aware")
        hosts.start(1)
        hosts.start(2)
        eventually("it takes the time of another host", lambda: poll() == 200 and has_status(hosts, 3, "current"))


@pytest.mark.parametrize("count", [1, 3])
def test_start_alone(binary, count):
    with Hosts(binary, count) as hosts:
        hosts.stop(1)
        hosts.cut([1], [2, 3])
        hosts.start(1)
        hosts.ready(1)
        assert has_status(hosts, 1, "current" if count == 1 else "unchecked")
        for n in range(10):
            send(hosts, 1, "PUT", f"notes/{n}?w=1", "x")
            send(hosts, 1, "POST", f"likes/{n}?w=1", '{"increment":1}')
        hosts.heal()
        eventually("it is current", lambda: has_status(hosts, 1, "current"))


def test_cold_start_with_different_clocks(binary, tmp_path):
    """Two of three hosts start. Neither can tell whose clock is wrong."""
    faults = Faults(tmp_path)
    with Hosts(binary, 3, environment=faults.environment) as hosts:
        send(hosts, 1, "PUT", "carts/old?ttl_s=1800&w=all", "x")
        for k in (1, 2, 3):
            hosts.stop(k)
        faults.set_clock(2, 7200)
        for k in (1, 2):
            hosts.start(k)
        for k in (1, 2):
            url = f"{hosts.url(k)}/v1/kv"
            eventually("it takes values without an expiry", lambda url=url: request("PUT", f"{url}/notes/a?pw=2", "x").status == 204)
            for method, path, body in (("GET", "carts/old", None), ("GET", "carts", None), ("DELETE", "carts/old", None), ("PUT", "carts/new?ttl_s=1800", "x")):
                refused = request(method, f"{url}/{path}", body)
                assert refused.status == 503 and "cannot decide an expiry" in refused.text, refused.text
            send(hosts, k, "PUT", "carts/urgent?ttl_s=1800&w=1", "x")

        hosts.stop(2)
        faults.set_clock(2, 30)
        hosts.start(2)
        for k in (1, 2):
            eventually("near clocks are enough", lambda k=k: request("PUT", f"{hosts.url(k)}/v1/kv/carts/new?ttl_s=1800", "x").status == 204)
            assert has_status(hosts, k, "unchecked")
            assert eventually("it reads", lambda k=k: send(hosts, k, "GET", "carts/old")).text == "x"


def test_sessions_outlast_the_other_agents(binary):
    """A host starts while no other agent runs. The storage nodes support its clock."""
    with Hosts(binary, 3) as hosts:
        send(hosts, 1, "PUT", "carts/old?ttl_s=1800&w=all", "x")
        for k in (2, 3):
            hosts.kill(k, "membership")
        hosts.stop(1)
        hosts.start(1)
        eventually("it takes an expiry", lambda: request("PUT", f"{hosts.url(1)}/v1/kv/carts/new?ttl_s=1800", "x").status == 204)
        eventually("it shows one", lambda: request("GET", f"{hosts.url(1)}/v1/kv/carts/old").text == "x")


@pytest.mark.parametrize("fault", ["stalled disk", "frozen agent"])
def test_missed_change(binary, tmp_path, fault):
    faults = Faults(tmp_path)
    with Hosts(binary, 3, environment=faults.environment) as hosts:
        agent = hosts.processes[3, "membership"]
        if fault == "stalled disk":
            faults.file("sync", 3).write_text("2")
        else:
            agent.send_signal(signal.SIGSTOP)
        hosts.atoll("bucket", "set", "sessions", "--delete-wins")
        eventually("its router says why", lambda: "outdated" in serving(hosts, 3).text)
        eventually("its other processes know", lambda: has_status(hosts, 3, "outdated") and has_status(hosts, 3, "outdated", WORKER))
        for n in range(30):
            send(hosts, 1, "PUT", f"sessions/{n}", "alice")
            send(hosts, 2, "PATCH", f"sessions/{n}?ttl_s=60")
        for k in (1, 2):
            hosts.kill(k, "membership")
        eventually("without a current host, it serves", lambda: serving(hosts, 3).status == 200)
        faults.file("sync", 3).write_text("0")
        agent.send_signal(signal.SIGCONT)
        hosts.start(1)
        eventually("it has the change", lambda: get_json(f"{hosts.url(3)}/v1/ring").get("delete_wins"))
        eventually("it serves", lambda: serving(hosts, 3).status == 200)


def test_stalled_cache_delays_no_ring(binary, tmp_path):
    faults = Faults(tmp_path)
    with Hosts(binary, 1, environment={(1, "router"): faults.environment[1, "router"]}) as hosts:
        faults.file("sync", 1).write_text("2")
        for bucket in "abc":
            fetch("PUT", f"{hosts.url(1)}/v1/buckets/{bucket}", "{}", {"Content-Type": "application/json"})
            eventually("the router has it", lambda bucket=bucket: bucket in get_json(f"{hosts.url(1)}/v1/ring")["buckets"])


def test_full_disks_with_a_pending_change(binary, tmp_path):
    mounts = {k: mount_new(tmp_path / str(k), "size=200m") for k in (1, 2, 3)}
    folders = {(k, service): mounts[k] / service for k in mounts for service in SERVICES}
    # On a shared volume, the agent would soon get room from the reserve of the storage node.
    folders |= {(k, "membership"): mount_new(tmp_path / f"agent-{k}", "size=20m") for k in mounts}
    with Hosts(binary, 3, data_dirs=folders, settings={"router": {"redis.listen": f"0.0.0.0:{REDIS}"}}) as hosts:
        eventually("the router serves", lambda: serving(hosts, 1).status == 200)
        keys = [str(n) for n in range(60)]
        with Connection(hosts.ip(1), REDIS) as redis:
            for key in keys:
                send(hosts, 1, "PUT", f"notes/{key}?w=all", "text")
                assert redis.ask("SET", key, "text").body == b"OK"

        def is_outdated():
            """The file of an agent has room for some changes."""
            for _ in range(20):
                fetch("PUT", f"{hosts.url(1)}/v1/buckets/b{time.monotonic_ns():060}", "{}", {"Content-Type": "application/json"})
            return all("outdated" in serving(hosts, k).text for k in (2, 3))

        for full in ((2, 3), (1,)):
            for k in full:
                fill(mounts[k])
                fill(folders[k, "membership"])
                eventually("the disk is full", lambda k=k: state(hosts, k) == "full")
            if 1 not in full:
                eventually("a change is pending", is_outdated, pause_s=2)
            assert [serving(hosts, k).status for k in mounts] == [200, 503, 503]
            for k in list(mounts) * 10:
                key = keys.pop()
                assert send(hosts, k, "GET", f"notes/{key}").text == "text"
                send(hosts, k, "DELETE", f"notes/{key}")
                with Connection(hosts.ip(k), REDIS) as redis:
                    assert [redis.ask(word, key).body for word in ("GET", "DEL", "EXISTS")] == [b"text", b"1", b"0"]
