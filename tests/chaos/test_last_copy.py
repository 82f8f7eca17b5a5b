"""A host gives up its store only while other hosts have the data. Faults that pass cost no acknowledged write."""

import contextlib
import json
import os
import random
import shutil
import time

import pytest

from tests.chaos.test_volumes import IMPATIENT, Volumes, check, fill, flip_first_byte, put, run_advised, traffic
from tests.support.harness import eventually
from tests.support.hosts import SERVICES, STORAGE, Hosts, named, sh
from tests.support.http import request
from tests.support.tools import faketime_library

pytestmark = [pytest.mark.chaos, pytest.mark.isolated, pytest.mark.needs("gcc")]

OUTAGE_S = 120
# Longer than the five minutes for which a host waits while another owner fails.
LONG_OUTAGE_S = 330
# The time in which a host gives up although another owner fails, with room for a busy machine.
GIVE_UP_S = 480
OBJECTS = 3_000
SMALL_CACHE = {"storage-node": {"store.cache_bytes": 1 << 20}}


def readiness(hosts, k):
    return request("GET", f"{hosts.url(k, STORAGE + 1)}/readyz")


def restart(hosts, numbers, meanwhile=lambda: None):
    """Kills the storage nodes, and starts them again."""
    for k in numbers:
        hosts.kill(k, "storage-node")
    meanwhile()
    for k in numbers:
        hosts.start(k)


def fill_files(hosts):
    """Stores more than the caches hold, so that reads go to the data files."""
    hosts.load("large", OBJECTS, 1_000)
    for k in hosts.numbers():
        hosts.stop(k)
        hosts.start(k)
        hosts.ready(k)
    return fill(hosts)


def read_some(hosts, count=20):
    for number in random.sample(range(OBJECTS), count):
        status = request("GET", f"{hosts.url(1)}/v1/kv/large/object-{number}?r=all&timeout_ms=300").status
        assert status != 404


def await_failure(hosts, k):
    eventually(f"the store of host {k} fails", lambda: read_some(hosts) or readiness(hosts, k).status == 503)


def records(hosts, k):
    return hosts.data_dir(k, "storage-node") / "records.redb"


def has_set_aside(hosts, k):
    return any(records(hosts, k).parent.glob("records.redb.damaged-*"))


@pytest.mark.parametrize("fault", ["error", "short", "zeros"])
def test_blocks_fail_on_all_hosts_while_running_and_during_a_start(binary, tmp_path, fault):
    volumes = Volumes(tmp_path)
    with volumes.hosts(binary, 3, SMALL_CACHE) as hosts:
        keys = fill_files(hosts)
        with traffic(hosts, keys):
            volumes.fail_records(fault, hosts.numbers())
            for k in hosts.numbers():
                await_failure(hosts, k)
            time.sleep(OUTAGE_S)
            volumes.fail_records()
            check(hosts, list(keys))
            restart(hosts, hosts.numbers(), lambda: volumes.fail_records(fault, hosts.numbers()))
            time.sleep(OUTAGE_S)
            volumes.fail_records()
        check(hosts, keys)
        hosts.atoll("verify")
        assert volumes.set_aside() == []


@pytest.mark.parametrize("fault", ["error", "short", "zeros"])
def test_membership_files_fail_too_during_a_start_of_all_hosts(binary, tmp_path, fault):
    volumes = Volumes(tmp_path)
    with volumes.hosts(binary, 3) as hosts:
        keys = fill(hosts)
        hosts.atoll("bucket", "set", "sessions", "--reconciliation", "lww")
        buckets = hosts.atoll("bucket", "list", "--json")
        for k in hosts.numbers():
            hosts.kill(k)
        volumes.fail_records(fault, hosts.numbers(), with_membership=True)
        # A supervisor restarts the processes that end.
        for _ in range(OUTAGE_S // 5):
            for k in hosts.numbers():
                hosts.start(k)
            time.sleep(5)
        volumes.fail_records()
        for k in hosts.numbers():
            eventually(f"host {k} is ready", lambda k=k: hosts.start(k) or hosts.is_ready(k))
        eventually("the buckets are back", lambda: hosts.atoll("bucket", "list", "--json", check=False) == buckets)
        check(hosts, keys)
        assert set(volumes.set_aside()) == {"membership.redb"}


def test_membership_files_are_restored_although_an_outdated_peer_has_the_history(binary, tmp_path):
    volumes = Volumes(tmp_path)
    with volumes.hosts(binary, 3) as hosts:
        hosts.kill(3)
        hosts.atoll("bucket", "set", "latest", "--r", "1")
        for k in (1, 2):
            hosts.kill(k)
        volumes.fail_records("zeros", [1, 2], with_membership=True)
        for _ in range(10):
            for k in hosts.numbers():
                hosts.start(k)
            time.sleep(2)
        volumes.fail_records()
        for k in hosts.numbers():
            eventually(f"host {k} is ready", lambda k=k: hosts.start(k) or hosts.is_ready(k))
        eventually("the change is back", lambda: "latest" in hosts.atoll("bucket", "list", check=False))


@pytest.mark.parametrize("moment", ["start", "running"])
@pytest.mark.parametrize("fault", ["error", "short", "zeros"])
def test_blocks_fail_on_two_hosts_whose_writes_the_third_has_missed(binary, tmp_path, fault, moment):
    volumes = Volumes(tmp_path)
    with volumes.hosts(binary, 3, SMALL_CACHE) as hosts:
        keys = fill_files(hosts)
        hosts.stop(3)
        # These keys go through host 1.
        for key in range(300, 390, 3):
            eventually("a write succeeds", lambda key=key: put(hosts, key))
            keys.append(key)
        if moment == "start":
            restart(hosts, [1, 2], lambda: volumes.fail_records(fault, [1, 2]))
        else:
            volumes.fail_records(fault, [1, 2])
            for k in (1, 2):
                await_failure(hosts, k)
        hosts.start(3)
        time.sleep(OUTAGE_S)
        if moment == "start":
            eventually("host 1 says why it waits", lambda: "first waits 5 minutes" in readiness(hosts, 1).text)
        volumes.fail_records()
        check(hosts, keys)
        assert volumes.set_aside() == []


def test_the_first_host_to_return_from_a_long_outage_makes_no_other_give_up(binary, tmp_path):
    volumes = Volumes(tmp_path)
    with volumes.hosts(binary, 3) as hosts:
        keys = fill(hosts)
        restart(hosts, hosts.numbers(), lambda: volumes.fail_records("error", hosts.numbers()))
        time.sleep(LONG_OUTAGE_S)
        volumes.fail_records("error", [1, 2])
        eventually("host 1 says why it waits", lambda: "first waits 5 minutes" in readiness(hosts, 1).text)
        volumes.fail_records()
        check(hosts, keys)
        assert volumes.set_aside() == []


def test_brief_faults_of_one_host_cost_no_store(binary, tmp_path):
    volumes = Volumes(tmp_path)
    with volumes.hosts(binary, 3, SMALL_CACHE) as hosts:
        keys = fill_files(hosts)
        for _ in range(3):
            before = hosts.metric(3, "storage-node", "atoll_store_reopens_total")
            volumes.fail_records("short", [3])
            eventually("a read is short", lambda before=before: read_some(hosts) or hosts.metric(3, "storage-node", "atoll_store_reopens_total") > before)
            volumes.fail_records()
            check(hosts, keys)
        restart(hosts, [3], lambda: volumes.fail_records("zeros", [3]))
        eventually("the start retries", lambda: "retrying" in readiness(hosts, 3).text)
        time.sleep(10)
        volumes.fail_records()
        check(hosts, keys)
        assert volumes.set_aside() == []


def test_all_volumes_are_unmounted_for_a_while(binary, tmp_path):
    volumes = Volumes(tmp_path)
    with volumes.hosts(binary, 3, SMALL_CACHE) as hosts:
        keys = fill_files(hosts)
        folders = [hosts.data_dir(k, "storage-node") for k in hosts.numbers()]
        volumes.set(is_down=True)
        for k in hosts.numbers():
            await_failure(hosts, k)
        for folder in folders:
            folder.rename(folder.with_name("volume"))
            folder.mkdir()
        volumes.set()
        for _ in range(15):
            read_some(hosts)
            time.sleep(1)
        assert not list(volumes.root.glob("*/storage-node/records*"))
        for folder in folders:
            folder.rename(folder.with_name("mount-point"))
            folder.with_name("volume").rename(folder)
        check(hosts, keys)
        assert volumes.set_aside() == []


@pytest.mark.needs("faketime")
@pytest.mark.parametrize("days_off", [0, 2])
def test_two_damaged_hosts_of_three_rebuild(binary, days_off):
    with Hosts(binary, 3) as hosts:
        keys = fill(hosts)
        check(hosts, keys)
        for k in hosts.numbers():
            hosts.stop(k)
        if days_off:
            later = {"LD_PRELOAD": faketime_library(), "FAKETIME": f"+{days_off}d", "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}
            hosts.environment = dict.fromkeys(hosts.processes, later)
        for k in (1, 2):
            flip_first_byte(records(hosts, k))
        for k in hosts.numbers():
            hosts.start(k)
        eventually("both stores are set aside", lambda: has_set_aside(hosts, 1) and has_set_aside(hosts, 2), GIVE_UP_S)
        check(hosts, keys)
        assert not has_set_aside(hosts, 3)


def test_the_last_release_vouches_and_opens_the_new_store(binary, old_binary):
    with Hosts(old_binary, 3) as hosts:
        keys = fill(hosts)
        hosts.stop(3)
        flip_first_byte(records(hosts, 3))
        hosts.binaries[3] = str(binary)
        hosts.start(3)
        eventually("the store is set aside", lambda: has_set_aside(hosts, 3), GIVE_UP_S)
        for end in (hosts.stop, hosts.kill):
            check(hosts, keys)
            store = request("GET", f"{hosts.url(3, STORAGE)}/v1/store").text
            for program in (old_binary, binary):
                end(3)
                hosts.binaries[3] = str(program)
                hosts.start(3)
                check(hosts, keys)
                assert json.loads(store)["store_id"] in request("GET", f"{hosts.url(3, STORAGE)}/v1/store").text


def test_an_operator_gives_up_three_damaged_stores(binary):
    with Hosts(binary, 3, settings=IMPATIENT) as hosts:
        fill(hosts)
        before = [named(hosts, f"host-{k}") for k in hosts.numbers()]
        restart(hosts, hosts.numbers(), lambda: [flip_first_byte(records(hosts, k)) for k in hosts.numbers()])
        for k in hosts.numbers():
            eventually(f"host {k} names the command", lambda k=k: "atoll damaged set-aside" in readiness(hosts, k).text)
        for k in hosts.numbers():
            assert not has_set_aside(hosts, k)
            run_advised(hosts, k, "set-aside")
            eventually("the store is set aside", lambda k=k: has_set_aside(hosts, k))

        def accept_loss():
            hosts.atoll("transfers", "accept-loss", "--all", "--data-is-lost", check=False)
            return all(hosts.is_ready(k) for k in hosts.numbers())

        eventually("the partitions start again", accept_loss)
        check(hosts, fill(hosts))
        assert [named(hosts, f"host-{k}") for k in hosts.numbers()] == before


@pytest.mark.parametrize("copies", [3, 1])
def test_files_are_deleted_for_space_unless_they_may_be_the_only_copy(binary, tmp_path, copies):
    with contextlib.ExitStack() as stack:
        sh("mount", "-t", "tmpfs", "-o", "size=128m", "tmpfs", tmp_path)
        stack.callback(sh, "umount", tmp_path)
        hosts = stack.enter_context(Hosts(binary, 3, data_dirs={(3, "storage-node"): tmp_path}))
        keys = fill(hosts)
        hosts.atoll("bucket", "set", "other", "--n", str(copies), "--r", "1", "--w", "1")
        ring = tmp_path / "ring.json"
        eventually("host 3 knows the bucket", lambda: "other" in json.loads(ring.read_text()).get("buckets", {}))
        aside = tmp_path / "records.redb.damaged-1"
        aside.write_bytes(bytes(shutil.disk_usage(tmp_path).free - (2 << 20)))
        if copies == 1:
            with pytest.raises(AssertionError, match="Confirm with --yes"):
                run_advised(hosts, 3, "delete")
            assert aside.exists()
            run_advised(hosts, 3, "delete", "--yes")
        eventually("the file is deleted", lambda: not aside.exists())
        check(hosts, keys)


def test_hung_reads_leave_the_health_checks_working(binary, tmp_path):
    volumes = Volumes(tmp_path)
    with volumes.hosts(binary, 3, {"storage-node": {**SMALL_CACHE["storage-node"], "runtime.worker_threads": 2}}) as hosts:
        keys = fill_files(hosts)
        volumes.fail_records("hang", [3])
        for _ in range(5):
            read_some(hosts)
            assert request("GET", f"{hosts.url(3, STORAGE + 1)}/livez").status == 200
            assert request("GET", f"{hosts.url(3, STORAGE)}/v1/host").status == 200
        eventually("the hung read is reported", lambda: "disk_stalled" in request("GET", f"{hosts.url(3, STORAGE)}/v1/host").text)
        assert request("GET", f"{hosts.url(3, STORAGE)}/v1/host").json()["store"] == "healthy", "it still takes writes"
        volumes.fail_records()
        check(hosts, keys)


def test_a_host_starts_on_the_files_of_its_group(binary):
    with Hosts(binary, 1) as hosts:
        keys = fill(hosts)
        hosts.stop(1)
        os.chmod(hosts.folder.name, 0o755)
        for service in SERVICES:
            sh("chown", "-R", "60000:60002", hosts.data_dir(1, service))
            sh("chmod", "-R", "g+rwX", hosts.data_dir(1, service))
        copy = shutil.copy(binary, hosts.folder.name)
        wrapper = hosts.data(1) / "as-another-user"
        wrapper.write_text(f'#!/bin/sh\nexec setpriv --reuid 60001 --regid 60002 --clear-groups {copy} "$@"\n')
        wrapper.chmod(0o755)
        hosts.binaries[1] = str(wrapper)
        hosts.start(1)
        check(hosts, keys)
