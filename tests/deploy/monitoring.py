"""A cluster in which every metric gets a value, and a Prometheus that scrapes it."""

import contextlib
import pathlib
import socket
import time
from collections.abc import Iterator

from tests.deploy.devcluster import CONTAINERS, DevCluster, Prometheus, Traffic
from tests.support.harness import until
from tests.support.tools import ROOT
from tools import metrics as reference

JOINED = 4
STORAGE, WORKER = "storage-node", "anti-entropy-worker"


class Lab:
    """What the steps share."""

    def __init__(self, root: pathlib.Path, cluster: DevCluster, prometheus: Prometheus):
        self.root, self.cluster, self.prometheus = root, cluster, prometheus
        # Scrapes under load, and while a host was dead: some series are there only then.
        self.in_trouble: list[tuple[str, str]] = []


def happen(lab: Lab) -> str:
    """Reads, writes, siblings, refusals, a host that dies and returns, hints, a join, a repair, a spike."""
    cluster = lab.cluster
    with Traffic(cluster) as load:
        load.progress("all is well")
        provoke(cluster)
        cluster.command("bucket", "set", "followed", "--feed-s", "1d")
        cluster.command("keys", "new", "expiring", "--scope", "read", "--expires", "90d")
        cluster.command("dev", "stop", "3", "--kill")
        load.progress("host 3 is dead", 60)
        for container, series in [(WORKER, "atoll_anti_entropy_partition_behind_seconds{"), (STORAGE, "atoll_peer_p99_seconds{"),
                                  (STORAGE, "atoll_peer_down{"), (WORKER, "atoll_peer_down{")]:
            until(f"{series} is there", 60, lambda container=container, series=series: series in cluster.scrape(1, container))
            lab.in_trouble.append((container, cluster.scrape(1, container)))
        cluster.command("dev", "start", "3")
        cluster.command("hints", "--wait")
        load.progress("host 3 is back")
        cluster.command("dev", "add-host")
        # Gossip brings it to the agent that is asked.
        until("host 4 is known everywhere", 30, lambda: all(knows(cluster, host) for host in range(1, JOINED + 1)))
        cluster.command("join", f"host-{JOINED}", "--yes", "--wait")
        load.progress("host 4 has joined")
        cluster.command("backup", "--out", cluster.folder / "backups", "--hints-wait-s", 0)
        cluster.command("feed", "followed", "--once")
        cluster.command("repair", "--wait")
        load.progress("replicas are compared", 60)
        turns = load.done
    spike = [f"--{kind}-query=timeout_ms=300" for kind in ("read", "write")]
    cluster.command("bench", "--clients=600", "--duration=4", "--warmup=0", "--no-preload", *spike)
    until("everything is scraped", 30, lambda: lab.prometheus.up() == JOINED * len(CONTAINERS) or lab.prometheus.up())
    # Two scrapes more, so that what has just happened is in.
    time.sleep(3)
    return f"{turns} turns of the load in {time.time() - lab.prometheus.begun:.0f} s"


def knows(cluster: DevCluster, host: int) -> bool:
    """Whether the agent of a host knows the one that is to join."""
    members = cluster.ask(host, "GET", "/v1/cluster").json()["members"]
    return f"host-{JOINED}" in [member["name"] for member in members]


def provoke(cluster: DevCluster) -> None:
    """What a healthy cluster never sees: a request without meaning, strangers' messages, a key that is none."""
    for offset in CONTAINERS.values():
        with socket.create_connection(("127.0.0.1", cluster.router(1) + offset - 1)) as raw:
            raw = cluster.tls().wrap_socket(raw, server_hostname="localhost")
            raw.sendall(b"GET / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n")
            raw.recv(100)
    stranger = {"X_Atoll_Cluster": "0" * 32, "X_Atoll_Sender": "0" * 32, "X_Atoll_Protocol": "1"}
    cluster.ask(1, "POST", "/v1/replica", b"{}", offset=10, **stranger)
    for answer in (
        cluster.ask(1, "POST", "/v1/gossip", b"{}", offset=20, Content_Type="application/json"),
        cluster.ask(1, "GET", "/v1/cluster", Authorization="Bearer atoll_nobody_nothing"),
    ):
        assert answer.status == 401, answer.body


@contextlib.contextmanager
def exercised(atoll: pathlib.Path) -> Iterator[Lab]:
    with DevCluster(atoll) as cluster, Prometheus(cluster, JOINED, ROOT / "helm/atoll/rules/atoll.rules.yaml") as prometheus:
        lab = Lab(ROOT, cluster, prometheus)
        print(happen(lab))
        yield lab


def metrics_page(lab: Lab) -> str:
    now = [(c, lab.cluster.scrape(host, c)) for host in range(1, JOINED + 1) for c in CONTAINERS]
    return reference.page(reference.merged(now + lab.in_trouble), list(CONTAINERS))
