"""A host that runs but cannot do its job is named by `health`, `status`, `safe-to-stop` and its metric. Plans that do not fit are refused."""

import concurrent.futures
import contextlib
import itertools
import shutil
import signal
import socket
import subprocess
import uuid
from pathlib import Path

import pytest

from bench.cost.volume import Volumes
from tests.chaos.faults import Faults, empty, fill, mount_new
from tests.support.harness import eventually
from tests.support.hosts import STORAGE, WORKER, Hosts, named
from tests.support.http import fetch, get_json, request

pytestmark = [pytest.mark.chaos, pytest.mark.isolated]


def command(hosts, *words, at=1):
    return subprocess.run([hosts.binary, "--endpoint", hosts.url(at), *words], capture_output=True, text=True, check=False)


def is_healthy(hosts):
    return command(hosts, "health", "--strict").returncode == 0


def assert_reported(hosts, problem, blocks_a_stop=True):
    """Host 3 has this problem, and stays ready."""
    found = lambda: [(p["name"], p["problem"]) for p in get_json(f"{hosts.url(1)}/v1/cluster/health").get("host_problems", [])]
    eventually(problem, lambda: found() == [("host-3", problem)])
    metrics = lambda: fetch("GET", f"{hosts.url(3, STORAGE + 1)}/metrics").text
    eventually("the metric", lambda: f'atoll_host_problem{{problem="{problem}"}} 1' in metrics())
    assert not is_healthy(hosts) and problem in hosts.atoll("status")
    stop = command(hosts, "safe-to-stop", "host-2")
    assert bool(stop.returncode) == blocks_a_stop and "host-3" in stop.stdout + stop.stderr, stop
    assert request("GET", f"{hosts.url(3, STORAGE + 1)}/readyz").status == 200


@pytest.mark.needs("gcc")
def test_stalled_disk(binary, tmp_path):
    faults = Faults(tmp_path)
    with Hosts(binary, 3, environment=faults.environment) as hosts:
        faults.file("sync", 3).write_text("2")
        assert_reported(hosts, "disk_stalled")
        for number in range(90):
            fetch("POST", f"{hosts.url(number % 3 + 1)}/v1/kv/likes/{number % 10}", '{"increment":1}', {"Content-Type": "application/json"})
        faults.file("sync", 3).write_text("0")
        eventually("the disk has recovered", lambda: is_healthy(hosts))
        assert [get_json(f"{hosts.url(3)}/v1/kv/likes/{number}?r=all") for number in range(10)] == [9] * 10


def problems_of(hosts: Hosts, name: str) -> set[str]:
    found = get_json(f"{hosts.url(1)}/v1/cluster/health").get("host_problems", [])
    return {problem["problem"] for problem in found if problem["name"] == name}


def put(hosts: Hosts, query: str = "", size: int = 1) -> int:
    return request("PUT", f"{hosts.url(1)}/v1/kv/carts/{uuid.uuid4()}?{query}", bytes(size)).status


@pytest.mark.needs("gcc")
@pytest.mark.parametrize("file", ["records.log", "records.redb"])
def test_one_hung_file(binary: Path, tmp_path: Path, file: str) -> None:
    """The probe file works. The data file is synced by a checkpoint, which the small memtable soon causes."""
    faults = Faults(tmp_path)
    with Hosts(binary, 3, environment=faults.environment, settings={"storage-node": {"store.memtable_bytes": 1 << 20}}) as hosts:
        faults.file("sync", 3).write_text(f"2{file}")
        eventually("the stall is noticed", lambda: put(hosts, size=100_000) and "disk_stalled" in problems_of(hosts, "host-3"))
        assert_reported(hosts, "disk_stalled")
        faults.file("sync", 3).write_text("0")
        eventually("the disk has recovered", lambda: is_healthy(hosts) and put(hosts, "w=all") == 204)


@pytest.mark.needs("gcc")
def test_hung_hints(binary, tmp_path):
    faults = Faults(tmp_path)
    with Hosts(binary, 4, environment=faults.environment) as hosts:
        hosts.kill(4)
        faults.file("sync", 3).write_text("2hints.redb")
        eventually("the stall is noticed", lambda: put(hosts, "timeout_ms=300") and "disk_stalled" in problems_of(hosts, "host-3"))
        faults.file("sync", 3).write_text("0")
        eventually("the disk has recovered", lambda: not problems_of(hosts, "host-3"))


def test_no_stop_between_hosts_that_cannot_reach_each_other(binary: Path) -> None:
    with Hosts(binary, 3) as hosts:
        assert command(hosts, "safe-to-stop", "host-1").returncode == 0
        hosts.cut([2], [3])
        stop = command(hosts, "safe-to-stop", "host-1")
        assert stop.returncode == 1 and "replicas that reach each other" in stop.stdout, stop
        stop = command(hosts, "safe-to-stop", "host-2")
        assert stop.returncode == 0 and "host-2 cannot reach host-3" in stop.stdout + stop.stderr, stop
        hosts.heal()
        eventually("the stop is allowed", lambda: command(hosts, "safe-to-stop", "host-1").returncode == 0)


def test_two_lost_hosts_take_one_spare(binary):
    """A cut hides the two commands from each other. One of them must not report a replacement."""
    with Hosts(binary, 6, founders=5) as hosts, concurrent.futures.ThreadPoolExecutor() as pool:
        for k in (4, 5):
            hosts.kill(k)
        hosts.cut([1], [2, 3, 6])
        replace = [hosts.binary, "replace", "--with", "host-6", "--lost", "--wait", "--yes", "--force", "--endpoint"]
        runs = [pool.submit(subprocess.run, [*replace, hosts.url(k), old], capture_output=True, text=True, check=False) for k, old in [(1, "host-4"), (2, "host-5")]]
        for k in (1, 2):
            eventually(f"host {k} has committed", lambda k=k: "member" in named(hosts, "host-6", at=k))
        hosts.heal()
        ended = [run.result() for run in runs]
        assert sorted(run.returncode for run in ended) == [0, 4], ended
        assert any("left without one" in run.stderr for run in ended), ended


def test_slow_volume_is_not_stalled(binary: Path, tmp_path: Path) -> None:
    """At 500 IOPS, commits wait for checkpoints, but those advance."""
    disks = {(k, "storage-node"): tmp_path / str(k) for k in (1, 2, 3)}
    settings = {"storage-node": {"store.memtable_bytes": 256 << 10}}
    with contextlib.ExitStack() as stack:
        volumes = Volumes(stack, list(disks.values()))
        hosts = stack.enter_context(Hosts(binary, 3, data_dirs=disks, settings=settings))
        volumes.limit(500)
        hosts.load("large", 15_000, 1_000)
        hosts.atoll("compact")
        assert any(hosts.metric(k, "storage-node", "atoll_store_checkpoint_wait_seconds_count") for k in hosts.numbers())
        for k in hosts.numbers():
            assert "the disk does not respond" not in hosts.log(k, "storage-node")


def test_exhausted_inodes(binary: Path, tmp_path: Path) -> None:
    mount = mount_new(tmp_path, "size=400m,nr_inodes=100")
    with Hosts(binary, 3, data_dirs={(3, "storage-node"): mount / "data"}) as hosts:
        (mount / "other").mkdir()
        with pytest.raises(OSError, match="No space"):
            for number in itertools.count():
                (mount / "other" / str(number)).touch()
        assert_reported(hosts, "inodes_exhausted", blocks_a_stop=False)
        hosts.stop(3)
        hosts.start(3)
        eventually("it refuses writes", lambda: problems_of(hosts, "host-3") == {"inodes_exhausted", "disk_full"})
        assert command(hosts, "safe-to-stop", "host-2").returncode == 1
        shutil.rmtree(mount / "other")
        eventually("it recovers without a write", lambda: is_healthy(hosts))


def test_lost_membership(binary: Path, tmp_path: Path) -> None:
    """All hosts lose their history, and host 3 its cached ring too. The runbook's remedy ends that."""
    with Hosts(binary, 3) as hosts:
        eventually("the cluster is healthy", lambda: is_healthy(hosts) and put(hosts, "w=all") == 204)
        for k in hosts.numbers():
            hosts.stop(k)
            shutil.move(hosts.data_dir(k, "membership") / "membership.redb", tmp_path / f"history-{k}")
        (hosts.data_dir(3, "storage-node") / "ring.json").unlink()
        for k in hosts.numbers():
            hosts.start(k)
        eventually("host 2 is reported", lambda: problems_of(hosts, "host-2") == {"membership_lost"})
        eventually("host 3 is reported", lambda: problems_of(hosts, "host-3") >= {"membership_lost", "no_ring"})
        eventually("the metric", lambda: hosts.metric(3, "storage-node", "atoll_host_problem") == 2)
        stop = command(hosts, "safe-to-stop", "host-2")
        assert stop.returncode == 1 and "has lost its history" in stop.stderr, stop
        hosts.atoll("backup", "--out", str(tmp_path / "backup"), "--partial", "--hints-wait-s", "0")
        hosts.kill(1, "membership")
        shutil.move(tmp_path / "history-1", hosts.data_dir(1, "membership") / "membership.redb")
        hosts.start(1)
        eventually("all hosts have recovered", lambda: is_healthy(hosts))


@pytest.mark.parametrize(("change", "departure"), [("set host-4 --weight 0", "drained"), ("leave host-4", "leaving")])
def test_dead_host_that_departs(binary: Path, change: str, departure: str) -> None:
    with Hosts(binary, 4) as hosts:
        hosts.kill(4)
        hosts.atoll("stage", *change.split())
        hosts.atoll("commit", "--yes")
        series = f'atoll_peer_down{{departure="{departure}",peer_name="host-4"}} 1'
        pages = [f"{hosts.url(k, port + 1)}/metrics" for k in (1, 2, 3) for port in (STORAGE, WORKER)]
        eventually("the metric", lambda: any(series in fetch("GET", page).text for page in pages))
        advice = command(hosts, "health").stderr
        assert f"host-4 is {departure}" in advice and "failed replica" in advice, advice
        assert command(hosts, "safe-to-stop", "host-1").returncode == 1
        for step in advice.split("`")[1].split(" && "):
            hosts.atoll(*step.split()[1:])
        eventually("the cluster is healthy", lambda: is_healthy(hosts))


def test_full_disk(binary, tmp_path):
    mount = mount_new(tmp_path, "size=200m")
    with Hosts(binary, 3, data_dirs={(3, "storage-node"): mount / "data"}) as hosts:
        fill(mount)
        assert_reported(hosts, "disk_full")
        empty(mount)
        eventually("the disk has room", lambda: is_healthy(hosts))


def test_frozen_agent(binary):
    with Hosts(binary, 3) as hosts:
        hosts.processes[3, "membership"].send_signal(signal.SIGSTOP)
        assert_reported(hosts, "agent_unresponsive", blocks_a_stop=False)
        hosts.processes[3, "membership"].send_signal(signal.SIGCONT)
        eventually("the agent responds", lambda: is_healthy(hosts))


def test_new_store_before_gossip_reports_it(binary):
    with Hosts(binary, 3) as hosts:
        eventually("the cluster is healthy", lambda: is_healthy(hosts))
        hosts.stop(3)
        shutil.rmtree(hosts.data_dir(3, "storage-node"))
        # The first router keeps the ring in which host 3 holds everything.
        hosts.processes[1, "membership"].send_signal(signal.SIGSTOP)
        hosts.start(3)
        found = lambda: [(p["name"], p["problem"]) for p in get_json(f"{hosts.url(1)}/v1/cluster/health").get("host_problems", [])]
        eventually("host 3 is reported", lambda: ("host-3", "store_replaced") in found())
        assert not is_healthy(hosts) and not get_json(f"{hosts.url(1)}/v1/cluster/safe-to-stop?node=host-2")["safe"]
        hosts.processes[1, "membership"].send_signal(signal.SIGCONT)
        eventually("host 3 is rebuilt", lambda: is_healthy(hosts))


def test_watchdog_is_notified(binary, tmp_path):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(tmp_path / "notify"))
        systemd.settimeout(30)
        variables = f"NOTIFY_SOCKET={tmp_path}/notify WATCHDOG_USEC=400000 WATCHDOG_PID=$$"
        with subprocess.Popen(["sh", "-c", f'{variables} exec "$0" membership --data-dir "$1"', binary, tmp_path / "data"]) as agent:
            try:
                assert [systemd.recv(100).strip() for _ in range(3)] == [b"WATCHDOG=1"] * 3
            finally:
                agent.kill()


def test_plan_without_space(binary, tmp_path):
    """A leave that would fill the other disks is refused, and so is weight 0."""
    disks = {(k, "storage-node"): mount_new(tmp_path / str(k), "size=200m") / "data" for k in range(1, 5)}
    with Hosts(binary, 4, data_dirs=disks) as hosts:
        while min(shutil.disk_usage(disk).free for disk in disks.values()) > 40 << 20:
            fetch("PUT", f"{hosts.url(1)}/v1/kv/large/{uuid.uuid4()}?w=all&timeout_ms=20000", bytes(100_000), timeout=30)
        hosts.atoll("stage", "leave", "host-4")
        eventually("the plan is refused", lambda: "no_space" in hosts.atoll("plan", check=False))
        hosts.atoll("stage", "clear")
        refused = command(hosts, "leave", "host-4", "--yes")
        assert "would receive about" in refused.stderr and list(named(hosts, "host-4")) == ["member"], refused
        hosts.atoll("stage", "set", "host-4", "--weight", "0")
        assert "would receive about" in command(hosts, "commit").stderr


def test_concurrent_leaves(binary):
    """Of two leaves at different hosts, each of which would fit alone, one is refused."""
    with Hosts(binary, 4) as hosts, concurrent.futures.ThreadPoolExecutor() as pool:
        done = list(pool.map(lambda k: command(hosts, "leave", f"host-{k}", "--yes", at=k - 2), (3, 4)))
        members = get_json(f"{hosts.url(1)}/v1/cluster")["members"]
        assert sum(member["status"] == "member" for member in members) >= 3 and any(one.returncode for one in done), done


def test_wait_names_a_dead_host(binary):
    """A scale-down that a dead host blocks says so, with the command that ends the wait."""
    with Hosts(binary, 5) as hosts:
        hosts.kill(5)
        waited = command(hosts, "decommission", "host-5", "--yes", "--wait", "--timeout-s", "15")
        dead = named(hosts, "host-5")["leaving"]
        assert waited.returncode and f"atoll stage force-remove {dead} && atoll commit" in waited.stderr, waited
        hosts.atoll("stage", "force-remove", dead)
        hosts.atoll("commit")
        hosts.atoll("decommission", "host-5", "--yes", "--wait")
