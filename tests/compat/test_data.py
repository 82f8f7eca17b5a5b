"""Data of earlier releases opens whole: every object is seen through every host as the release showed it, listings have the living
keys, the host that was away gets what it missed, the upgrade can be finalized, and a second start finds the same."""

import json
import subprocess
import time
from pathlib import Path

import pytest

from tests.compat.cluster import HOSTS, Cluster, ask, shown
from tests.support.harness import eventually
from tests.support.tools import faketime_library

pytestmark = [pytest.mark.upgrade, pytest.mark.isolated, pytest.mark.needs("xz", "faketime")]


def listed(host: int, bucket: str) -> list[str]:
    """The paths in a listing. A host may still be building its index of names."""

    def body_of_listing() -> bytes | None:
        status, _, body = ask(host, "GET", f"{bucket}?r=all&timeout_ms=15000")
        assert status in (200, 503), (bucket, status, body)
        return body if status == 200 else None

    body = eventually(f"host {host} lists {bucket}", body_of_listing, pause_s=0.5, tolerated=())
    return [f"{bucket}/{key}" for key in json.loads(body)["keys"]]


def check(cluster, want, may_reap=False):
    """Compares what is shown with what was."""
    eventually("the hints are delivered", lambda: not json.loads(cluster.atoll("health", "--json"))["hints"], pause_s=0.5)
    # After a day offline, a node returns 503 until a peer has confirmed that its data is current.
    eventually("the hosts serve", lambda: all(shown(1, path)[0] != 503 for path in want), pause_s=0.5)
    for path, expected in want.items():
        for host in HOSTS:
            found = shown(host, path)
            is_reaped = may_reap and expected[0] == 404 and found == [404, None, []]
            assert found == expected or is_reaped, f"{path} through host {host}: {found}, and was {expected}"
    for bucket in {path.rpartition("/")[0] for path in want}:
        living = sorted(path for path, (status, _, _) in want.items() if path.startswith(f"{bucket}/") and status != 404)
        for host in HOSTS:
            found = listed(host, bucket)
            assert found == living, f"{bucket} through host {host}: {found}, and was {living}"
    cluster.atoll("verify")


def etags(want: dict[str, list]) -> dict[str, str]:
    """Of the objects with one value."""
    return {path: ask(1, "GET", f"{path}?timeout_ms=15000").headers["etag"] for path, (status, _, _) in want.items() if status == 200}


def formats(cluster: Cluster) -> list[int]:
    """The formats of the identity files of all agents and storage nodes."""
    return [json.loads(file.read_bytes())["format"] for file in Path(cluster.data).glob("host-*/*/node.json")]


def is_ready_to_finalize(cluster: Cluster) -> bool:
    """True if every process has responded, and is upgraded."""
    return not json.loads(cluster.atoll("upgrade", "status", "--json"))["obstacles"]


def finalize(cluster: Cluster) -> None:
    """The upgrade is shown, and is finalized only on request and with every process running."""
    assert json.loads(cluster.atoll("status", "--json"))["upgrade_unfinalized"]
    assert json.loads(cluster.atoll("health", "--json"))["upgrade_unfinalized"]
    worker = ("3", "--service", "anti-entropy-worker", "--data", cluster.data)
    cluster.atoll("dev", "stop", *worker)
    assert "host-3 does not respond" in cluster.atoll("upgrade", "finalize", "--yes", status=4)
    status, _, body = ask(2, "POST", "/v1/cluster/upgrade/finalize")
    assert status == 409 and b"host-3 does not respond" in body, (status, body)
    cluster.atoll("dev", "start", *worker)
    eventually("all processes respond", lambda: is_ready_to_finalize(cluster))
    assert json.loads(cluster.atoll("upgrade", "status", "--json"))["cluster_version"] == 8
    # A stalled machine makes a process miss its turn to respond.
    eventually("a confirmation is asked for", lambda: "--yes" in cluster.atoll("upgrade", "finalize", status=2), tolerated=(AssertionError,))
    eventually("the upgrade is finalized", lambda: cluster.atoll("upgrade", "finalize", "--yes"), tolerated=(AssertionError,))
    assert formats(cluster) == [3] * 2 * len(HOSTS)


def stays_finalized(cluster: Cluster) -> None:
    """A restart keeps the version, and finalizing again changes nothing."""
    assert not json.loads(cluster.atoll("status", "--json"))["upgrade_unfinalized"]
    assert json.loads(cluster.atoll("upgrade", "finalize", "--json")) == {"cluster_version": 9, "changed": False}
    assert formats(cluster) == [3] * 2 * len(HOSTS)


ARCHIVES = sorted((Path(__file__).parent / "data").glob("*.tar.xz"))
assert ARCHIVES, "no data of an earlier release"


def unpack(archive, folder):
    """Returns what the release showed."""
    subprocess.run(["tar", "-C", folder, "-xf", archive], check=True)
    return json.loads((folder / "want.json").read_text(encoding="utf-8"))


def archives(*in_ci):
    """The data of every release. CI has time only for some, and the nightly suite opens all."""
    return [pytest.param(path, id=path.name, marks=[pytest.mark.ci] if path.name.startswith(in_ci) else []) for path in ARCHIVES]


@pytest.mark.parametrize("archive", archives("01ee133d"))
def test_data_after_the_grace_period(binary, tmp_path, archive):
    """By the real clock, the hosts were offline for days. They may remove a tombstone at any moment."""
    want = unpack(archive, tmp_path)
    with Cluster(binary, tmp_path / "data") as cluster:
        check(cluster, want, may_reap=True)


@pytest.mark.parametrize("archive", archives("e23218d", "01ee133d"))
def test_data_of_a_release(binary, tmp_path, archive, monkeypatch):
    """The clocks are set to an hour after the data was written, so every tombstone must still exist."""
    want = unpack(archive, tmp_path)
    offset_s = (tmp_path / "want.json").stat().st_mtime + 3600 - time.time()
    monkeypatch.setenv("LD_PRELOAD", faketime_library())
    monkeypatch.setenv("FAKETIME", f"{offset_s:+.0f}")
    monkeypatch.setenv("FAKETIME_DONT_FAKE_MONOTONIC", "1")
    monkeypatch.setenv("NO_FAKE_STAT", "1")
    found = []
    for upgrade in (finalize, stays_finalized):
        with Cluster(binary, tmp_path / "data") as cluster:
            check(cluster, want)
            found.append(etags(want))
            upgrade(cluster)
    assert found[0] == found[1], "finalizing has changed ETags"
