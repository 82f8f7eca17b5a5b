"""Hosts change from a released binary to this build, one by one, back, and forth again, while clients work. No request may be
refused, and nothing that was acknowledged be lost."""

import json
import shutil
import subprocess
import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.chaos import workloads
from tests.compat import samples
from tests.compat.samples import Samples
from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import StatusError, get_json, post_json, request

pytestmark = [pytest.mark.upgrade, pytest.mark.isolated]

# Clients of these wait for nobody else, so that nothing but the upgrade can refuse a write.
LOAD = (workloads.Sets, workloads.Registers, workloads.Deletes, workloads.Expiry)
PAUSE_S = 2
EXIT_CONFLICT, EXIT_UNAVAILABLE, EXIT_CONFIG = 4, 75, 78
REFUSAL = "the cluster was finalized at cluster version 9"


class Served(Hosts):
    """Hosts whose clients are told to go elsewhere before one stops, as a load balancer tells them."""

    away = None
    likes = 0

    def numbers(self):
        return [k for k in super().numbers() if k != self.away]

    def change(self, k: int, binary: str, older: tuple[str, str] | None = None) -> None:
        """Host `k` goes on with another binary. `older` names a service that gets a binary of its own."""
        self.away = k
        time.sleep(PAUSE_S)
        self.stop(k)
        if older:
            service, self.binary = older
            self.start(k)
            for other in [name for host, name in self.processes if host == k and name != service]:
                self.kill(k, other)
        self.binary = binary
        self.start(k)
        self.ready(k)
        self.away = None
        eventually("hints are delivered", lambda: self.hints() == 0)

    def like(self, k: int) -> None:
        """Counters, a feature of the release, work through host `k` whatever the hosts run."""
        self.likes += 1
        url, name = f"{self.url(k)}/v1/kv/likes/a", {"Idempotency-Key": f"like-{self.likes}"}
        eventually("a counter is changed", lambda: post_json(f"{url}?return_body", {"increment": 1}, name))
        assert get_json(f"{url}?r=all") == self.likes


def command(hosts: Served, binary: str, *words: str) -> subprocess.CompletedProcess[str]:
    """Runs `atoll` against host 1."""
    return subprocess.run([binary, "--endpoint", hosts.url(1), *words], capture_output=True, text=True, check=False)


@contextmanager
def under_load(hosts: Served, tag: int, what: str) -> Iterator[None]:
    """Clients work during the block, and afterwards find everything that they wrote."""
    load = [workload(hosts, tag) for workload in LOAD]
    try:
        yield
        time.sleep(PAUSE_S)
    finally:
        for workload in load:
            workload.stop()
    eventually("the replicas are equal", lambda: not hosts.unequal(), 120, 1)
    for workload in load:
        verdict = workload.verdict()
        bad = [write for write in workload.history if write[-1] != workloads.OK]
        assert verdict.is_good() and not bad, (what, workload.bucket, verdict, bad[:3], workload.problems())
    print(f"ok   {what}: {sum(workload.acknowledged() for workload in load)} writes, none refused or lost", flush=True)


def is_refused(hosts: Served, new: str, reason: str) -> None:
    """Finalizing is refused for this reason, which is no sign of bad health."""

    def names_it() -> bool:
        done = command(hosts, new, "upgrade", "finalize", "--yes")
        assert done.returncode == EXIT_CONFLICT, done
        return reason in done.stderr

    eventually(reason, names_it)
    eventually("the cluster is healthy", lambda: command(hosts, new, "health", "--strict").returncode == 0)


def files(folder: Path) -> dict[Path, bytes]:
    """The content of a data directory."""
    return {file: file.read_bytes() for file in folder.rglob("*") if file.is_file()}


def serves(hosts: Served, k: int) -> bool:
    """Whether the router of host `k` returns an object."""
    try:
        get_json(f"{hosts.url(k)}/v1/kv/likes/a")
    except StatusError:
        return False
    return True


def release_is_refused(hosts: Served, old: str, new: str) -> None:
    """The release does not start on the data of host 3, and cannot take part with an empty disk."""
    hosts.stop(3)
    before = {service: files(hosts.data_dir(3, service)) for service in ("membership", "storage-node")}
    hosts.binary = old
    hosts.start(3)
    for service, content in before.items():
        assert hosts.processes[3, service].wait(60) == EXIT_CONFIG, service
        assert REFUSAL in hosts.log(3, service), service
        assert files(hosts.data_dir(3, service)) == content, f"the release has changed the data of {service}"
    assert not eventually("the older router responds", lambda: [serves(hosts, 3)])[0], "it serves from its cached ring"
    assert command(hosts, new, "health", "--strict").returncode == EXIT_UNAVAILABLE
    hosts.kill(3)
    print("ok   the release refuses the finalized data, and its router serves nothing", flush=True)

    kept = hosts.data(3).rename(hosts.data(3).with_suffix(".kept"))
    hosts.start(3)
    eventually("the older agent is told why it is refused", lambda: REFUSAL in hosts.log(3, "membership"))
    time.sleep(PAUSE_S)
    assert len(get_json(f"{hosts.url(1)}/v1/cluster")["members"]) == hosts.count and not serves(hosts, 3)
    hosts.kill(3)
    print("ok   the release cannot join with an empty disk", flush=True)

    shutil.rmtree(hosts.data(3))
    kept.rename(hosts.data(3))
    hosts.binary = new
    hosts.start(3)
    hosts.ready(3)
    hosts.like(3)


def older_client_works(hosts: Served, old: str, new: str) -> None:
    """The commands of the release work on the finalized cluster, and each release opens the backups of the other."""
    command(hosts, new, "put", "notes", "finalized", "text").check_returncode()
    reads = [("get", "notes", "finalized", "--mode", mode) for mode in ("routed", "partition-aware", "client-driven")]
    for words in [*reads, ("get", "likes", "a"), ("status",)]:
        done = command(hosts, old, *words)
        assert done.returncode == 0, done
    for writer, reader in ((new, old), (old, new)):
        backup = str(Path(hosts.folder.name) / f"backup-{uuid.uuid4()}")
        for done in (command(hosts, writer, "backup", "--out", backup), command(hosts, reader, "restore", backup, "--yes")):
            assert done.returncode == 0, done
    print("ok   the client of the release reads, backs up and restores", flush=True)


def rolls_back(hosts: Served, written: list[Samples], backup: str) -> None:
    """The finalized cluster edits the samples of the release, and returns to their backup."""
    saved = [one.values() for one in written]
    for one in written:
        one.edit(hosts.url(1))
    for bucket in (samples.OBJECTS, samples.SESSIONS):
        hosts.atoll("restore", backup, "--bucket", bucket, "--rollback", "--yes")
    for one, values in zip(written, saved, strict=True):
        one.expect(hosts.url(2), values)
        one.edit(hosts.url(3))
    print("ok   the ETags and contexts of the release still work, and so does a rollback to its backup", flush=True)


def hand_over(written: list[Samples], url: str) -> None:
    """The router at `url` shows all samples unchanged, edits them with the contexts that they have, and adds its own."""
    for one in written:
        one.edit(url)
    written.append(Samples(url))


def test_rolling_upgrade(old_binary, binary):
    """Upgrades and goes back. On the way, an upgraded host loses its volume, and replaces itself among hosts of the release."""
    old, new = str(old_binary), str(binary)
    with Served(old, 3) as hosts:
        hosts.atoll("bucket", "set", workloads.Registers.bucket, "--reconciliation", "lww")
        samples.configure(hosts)
        time.sleep(PAUSE_S)
        mixed = Samples(hosts.url(1))
        with under_load(hosts, 0, "to this build"):
            hosts.change(1, new)
            hosts.like(1)
            for k in (1, 2):
                mixed.edit(hosts.url(k))
            hosts.away = 1
            time.sleep(PAUSE_S)
            hosts.stop(1)
            shutil.rmtree(hosts.data(1))
            hosts.settings = {"membership": {"join.auto": True, "join.replace": True}}
            hosts.start(1)
            hosts.ready(1)
            hosts.settings, hosts.away = {}, None
            for k in (2, 3):
                hosts.change(k, new)
                hosts.like(k)
        with under_load(hosts, 1, "back to the release"):
            for k in (1, 2, 3):
                hosts.change(k, old)
                hosts.like(k)
                mixed.edit(hosts.url(k % 3 + 1))


def test_finalization(old_binary, binary):
    """A cluster of the last release upgrades, goes back, upgrades again and finalizes. It then rolls back to a backup of the release."""
    old, new = str(old_binary), str(binary)
    with Served(old, 3) as hosts:
        hosts.atoll("bucket", "set", workloads.Registers.bucket, "--reconciliation", "lww")
        samples.configure(hosts)
        time.sleep(PAUSE_S)
        written = [Samples(hosts.url(1))]
        for tag, (program, what) in enumerate([(new, "to this build"), (old, "back to the release")]):
            with under_load(hosts, tag, what):
                for k in (1, 2, 3):
                    hosts.change(k, program)
                    hosts.like(k)
            hand_over(written, hosts.url(1))
        backup = str(Path(hosts.folder.name) / "backup")
        hosts.atoll("backup", "--out", backup)
        with under_load(hosts, 2, "to this build again"):
            for k in (1, 2):
                hosts.change(k, new)
            is_refused(hosts, new, "host-3 runs an older release")
            hosts.change(3, new, older=("router", old))
            is_refused(hosts, new, "host-3 runs an older release (request-router)")
            hosts.change(3, new)
        with under_load(hosts, 3, "finalized"):
            done = eventually("finalized", lambda: command(hosts, new, "upgrade", "finalize", "--yes", "--json").stdout)
            assert json.loads(done) == {"cluster_version": 9, "changed": True}
        rolls_back(hosts, written, backup)
        older_client_works(hosts, old, new)
        release_is_refused(hosts, old, new)


def test_region_of_the_release(old_binary: Path, binary: Path) -> None:
    """A finalized region writes nothing that a linked region of the last release cannot read. That region is finalized later."""
    with Served(old_binary, 3, partitions=16) as eu, Served(old_binary, 3, partitions=16, beside=eu) as us:
        eu.atoll("region", "link", "us", us.url(1), "--local-name", "eu")
        for hosts in (eu, us):
            samples.configure(hosts)
        written = [Samples(us.url(1))]
        for upgraded, other in ((eu, us), (us, eu)):
            for k in (1, 2, 3):
                upgraded.change(k, str(binary))
            eventually("finalized", lambda hosts=upgraded: command(hosts, str(binary), "upgrade", "finalize", "--yes").returncode == 0)
            for hosts in (upgraded, other):
                eventually("the regions are in sync", lambda: command(eu, str(binary), "region", "sync", "--wait").returncode == 0)
                hand_over(written, hosts.url(1))


def test_two_regions_upgrade_and_go_back(old_binary: Path, binary: Path) -> None:
    """Clients work in both regions, while their hosts change in turn. Each region ends with the writes of the other."""
    old, new = str(old_binary), str(binary)
    with Served(old, 3, partitions=16) as eu, Served(old, 3, partitions=16, beside=eu) as us:
        eu.atoll("region", "link", "us", us.url(1), "--local-name", "eu")
        for hosts in (eu, us):
            hosts.atoll("bucket", "set", workloads.Registers.bucket, "--reconciliation", "lww")
            samples.configure(hosts)
        written = [Samples(us.url(1))]
        for turn, (program, what) in enumerate([(new, "to this build"), (old, "back to the release")]):
            with under_load(eu, 2 * turn, f"eu {what}"), under_load(us, 2 * turn + 1, f"us {what}"):
                for k in (1, 2, 3):
                    for hosts in (eu, us):
                        hosts.change(k, program)
            for hosts in (eu, us):
                eventually("the regions are in sync", lambda program=program: command(eu, program, "region", "sync", "--wait").returncode == 0)
                assert get_json(f"{hosts.url(1)}/v1/cluster/upgrade")["cluster_version"] == 8
                hand_over(written, hosts.url(1))


def test_tombstones_of_the_release_are_removed(old_binary, binary):
    """Each release finds the tombstones and small expiring values of the other."""
    old, new = str(old_binary), str(binary)
    with Served(old, 3) as hosts:
        hosts.settings = {"anti-entropy-worker": {"tombstone_grace_s": 90, "exchange_interval_s": 10}}
        for turn, following in enumerate((new, old, new)):
            for n in range(20):
                url = f"{hosts.url(1)}/v1/kv/gone/{turn}-{n}?w=all&timeout_ms=20000"
                assert request("PUT", url + "&ttl_s=1" * (n % 2), "x").status == 204
                assert n % 2 or request("DELETE", url).status == 204
            for k in (1, 2, 3):
                hosts.change(k, following)
        eventually("the tombstones are stored", lambda: all(hosts.metric(k, "storage-node", "atoll_names_rows") >= 20 for k in (1, 2, 3)))
        eventually("all are removed", lambda: not any(hosts.metric(k, "storage-node", "atoll_names_rows") for k in (1, 2, 3)), 400, 2)
