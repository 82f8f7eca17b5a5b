"""Incidents under a real Prometheus, with the alerts that must and may fire, and what the logs say afterwards.

The shipped rules run SPEED times faster. Minutes are those of the rules."""

import collections
import contextlib
import json
import os
import re
import resource
import socket
import ssl
import subprocess
import tempfile
import threading
import time
import uuid
from pathlib import Path
from unittest import mock

import pytest

from tests.deploy.devcluster import Prometheus, condition_of
from tests.support.harness import PORTS_PER_HOST, Dev, free_base, until
from tests.support.http import request
from tests.support.resp import OK, Connection
from tests.support.tools import ROOT

pytestmark = [pytest.mark.incidents, pytest.mark.needs("promtool")]

SPEED = 20
ROUTER_CONNECTIONS = 4096
SECONDS = {"m": 60, "h": 3600, "d": 86400}
# Other suites fill the disk that the hosts share.
OF_THIS_MACHINE = {"DiskFillsUp", "DiskAlmostFull"}


def faster_rules():
    text = (ROOT / "helm/atoll/rules/atoll.rules.yaml").read_text()
    text = re.sub(r"(\[|for: |offset )(\d+)([mhd])\b", lambda found: f"{found[1]}{int(found[2]) * SECONDS[found[3]] // SPEED}s", text)
    # This age grows in real time while a host is down.
    assert "lag_seconds) > 1800" in text
    return text.replace("lag_seconds) > 1800", f"lag_seconds) > {1800 // SPEED}")


class Monitor(Prometheus):
    """Its targets can leave discovery."""

    def config(self):
        self.targets = self.cluster.folder / "targets.json"
        config = super().config()
        (job,) = config["scrape_configs"]
        self.all_targets = job.pop("static_configs")
        self.forget()
        job["file_sd_configs"] = [{"files": [str(self.targets)]}]
        if not self.cluster.tls:
            del job["scheme"], job["tls_config"]
        return config

    def forget(self, *hosts):
        gone = [f"host-{host}" for host in hosts]
        self.targets.write_text(json.dumps([target for target in self.all_targets if target["labels"]["pod"] not in gone]))

    def fired(self):
        alerts = [(condition_of(labels), labels) for labels, _ in self.samples('ALERTS{alertstate="firing"}')]
        return [alert for alert in alerts if alert[0] not in OF_THIS_MACHINE]


class Site(contextlib.ExitStack):
    """A cluster whose disks can be slowed, and its clients."""

    def __init__(self, binary, folder, hosts, is_secure=False):
        super().__init__()
        self.binary, self.hosts, self.slow, library = binary, hosts, folder / "slow", folder / "slow_sync.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-Wall", "-Werror", "-o", library, Path(__file__).with_name("slow_sync.c")], check=True)
        self.base = free_base(hosts)
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="atoll-incident-")))
        with mock.patch.dict(os.environ, LD_PRELOAD=str(library), SLOW_PROCESSES=str(self.slow)):
            self.enter_context(Dev(binary, self.folder / "data", "--hosts", hosts, "--base-port", self.base, *["--secure"] * is_secure))
        self.tls = ssl.create_default_context(cafile=self.folder / "data/ca.crt") if is_secure else None
        self.url = f"{'https' if is_secure else 'http'}://127.0.0.1:{self.base}"
        self.callback(self.slow.unlink, missing_ok=True)

    def router(self, host):
        return self.base + PORTS_PER_HOST * (host - 1)

    def dev(self, *words):
        subprocess.run([self.binary, "dev", *map(str, words), "--data", self.folder / "data"], check=True, timeout=120)

    def kill(self, *hosts):
        for host in hosts:
            self.dev("stop", host, "--kill")

    def keys(self, *words):
        access = ["--endpoint", self.url, "--ca", self.folder / "data/ca.crt", "--api-key-file", self.folder / "data/admin-key", "--timeout-ms=20000"]
        return subprocess.check_output([self.binary, *access, "keys", *words], text=True, timeout=120).strip()

    def new_key(self, name, expires="90d"):
        return self.keys("new", name, "--scope=read,write", f"--expires={expires}")

    def repeat(self, action):
        """Starts a client, and returns a function that stops it."""
        is_over = threading.Event()

        def run():
            while not is_over.wait(0.1):
                with contextlib.suppress(OSError):
                    action()

        def stop():
            is_over.set()
            thread.join()

        thread = threading.Thread(target=run)
        thread.start()
        return self.callback(stop)

    def write(self, bucket="carts", query="", value=b"v", timeout=10, key=None):
        """Starts a client that writes new keys."""
        headers = key and {"Authorization": f"Bearer {key}"}
        return self.repeat(lambda: request("PUT", f"{self.url}/v1/kv/{bucket}/{uuid.uuid4()}{query}", value, headers, timeout, self.tls))

    def redis(self):
        return Connection("127.0.0.1", self.base + 2, self.tls)

    def flood(self, *options):
        command = [self.binary, "bench", f"--endpoint=http://127.0.0.1:{self.base}", "--clients=600", "--duration=600", "--warmup=0", "--no-preload", *options]
        self.callback(self.enter_context(subprocess.Popen(command)).kill)

    def slow_operations(self):
        lines = [line for log in self.folder.glob("data/**/*.log") for line in log.read_text().splitlines() if "slow operation" in line]
        return [dict(re.findall(r'(\w+)="?([^" ]+)', line)) for line in lines]


def dead_host(site, _):
    site.write()
    site.kill(2)


def vanished_host_of_an_idle_cluster(site, monitor):
    monitor.forget(2)
    until("it has left discovery", 60, lambda: not monitor.api("query", query='up{pod="host-2"}')["result"])
    site.kill(2)


def lost_quorum(site, _):
    site.write()
    site.kill(2, 3)


def all_hosts_gone(site, monitor):
    monitor.forget(1, 2, 3)
    until("they have left discovery", 60, lambda: monitor.up() == 0)
    site.kill(1, 2, 3)


def slow_disks(site, _):
    site.slow.write_text("storage-node")
    site.write(timeout=0.5)


def overload(site, _):
    # Otherwise the concurrent writes pile up siblings, which is another incident.
    subprocess.run([site.binary, "bucket", "set", "bench", "--delete-wins", f"--endpoint=http://127.0.0.1:{site.base}"], check=True)
    # The disks set the capacity, so that the machine has time for Prometheus.
    site.slow.write_text("storage-node")
    site.flood("--keys=5", "--write-query=timeout_ms=3000")


def rolling_restart(site, monitor):
    site.write()
    for host in (3, 2, 1):
        site.dev("stop", host)
        site.dev("start", host)
        until("all processes are back", 60, lambda: monitor.up() == 4 * site.hosts)


def leaked_connections(site, _):
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    for _ in range(ROUTER_CONNECTIONS):
        site.enter_context(socket.create_connection(("127.0.0.1", site.base + 2), 60)).sendall(b"PING\r\n")
    # The leak continues, and takes any slot that another client frees.
    site.repeat(lambda: site.enter_context(site.redis()).ask("PING"))
    site.write()


def misplaced_queue(site, _):
    redis = site.enter_context(site.redis())
    site.repeat(lambda: redis.ask("RPUSH", "queues:default", "job"))


def expired_key(site, _):
    site.write(key=site.new_key("shop", time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 20))))


def revoked_redis_password(site, _):
    key = site.new_key("shop")

    def save_session():
        with site.redis() as link:
            return link.pipeline([("AUTH", key), ("SET", "session", "alice")])

    until("the key works", 60, lambda: save_session() == [OK, OK])
    site.repeat(save_session)
    site.keys("revoke", "shop")


def leaked_key(site, _):
    site.write(key=site.new_key("shop"))
    key = site.new_key("leaked")
    site.keys("revoke", "leaked")
    site.write(key=key)


def key_rotation(site, _):
    """As in docs/security.md. An idle connection with the old version stays behind."""
    old = site.new_key("app")
    stop_old = site.write(key=old)
    idle = site.enter_context(site.redis())
    until("the key works", 60, lambda: idle.ask("AUTH", old) == OK)
    site.write(key=site.keys("new", "app", "--expires", "90d"))
    stop_old()
    site.keys("revoke", "app", "--version", "1")


WITH_KEYS = (expired_key, revoked_redis_password, leaked_key, key_rotation)
SLOWNESS = "RequestsSlow ReplicationSlow ReadsStale"
# The incident, its hosts and minutes, the conditions that must fire, and those that may. No other may.
INCIDENTS = [
    (dead_host, 6, 65, "ProcessDown PeerDown", ""),
    (vanished_host_of_an_idle_cluster, 3, 15, "PeerDown", ""),
    (lost_quorum, 3, 15, "RequestsRefused RouterNotServing ProcessDown PeerDown", ""),
    (all_hosts_gone, 3, 5, "ClusterDown", ""),
    (slow_disks, 3, 15, "RequestsAbandoned RequestsSlow", SLOWNESS),
    (overload, 3, 15, "RequestsRefused Shedding ClusterBusy", SLOWNESS),
    (rolling_restart, 3, 15, "", ""),
    (leaked_connections, 3, 10, "ConnectionsRefused", ""),
    (misplaced_queue, 3, 5, "RedisCommandsRefused", ""),
    (expired_key, 3, 15, "ClientsLockedOut", ""),
    (revoked_redis_password, 3, 10, "ClientsLockedOut", ""),
    (leaked_key, 3, 20, "ApiKeyRefused", ""),
    (key_rotation, 3, 25, "", ""),
]


@pytest.mark.parametrize("row", INCIDENTS, ids=lambda row: row[0].__name__)
def test_alerts(binary, tmp_path, row):
    incident, hosts, minutes, must, may = row
    (tmp_path / "rules.yaml").write_text(faster_rules())
    with Site(binary, tmp_path, hosts, incident in WITH_KEYS) as site, Monitor(site, hosts, tmp_path / "rules.yaml") as monitor:
        # Until its first scrape, Prometheus sees an outage.
        until("the start is over", 60, lambda: not monitor.api("query", query='ALERTS{alertname="AtollClusterDown"}')["result"])
        monitor.begun = time.time()
        incident(site, monitor)
        time.sleep(60 * minutes / SPEED)
        until("the alerts fire", 120, lambda: set(must.split()) <= set(dict(monitor.fired())) or monitor.fired())
        fired = monitor.fired()
    assert set(dict(fired)) <= {*must.split(), *may.split()}, fired
    paging = {labels["alertname"] for _, labels in fired if labels["severity"] == "critical"}
    assert len(paging) <= 1, fired
    if incident not in (lost_quorum, overload):
        assert len({labels["alertname"] for _, labels in fired}) <= 1, fired
    if incident in (dead_host, vanished_host_of_an_idle_cluster):
        assert len(fired) <= 3 and all("host-2" in labels.values() for _, labels in fired), fired


def most_lines_have(site, *fields):
    """The values that most lines with these fields share."""
    lines = lambda: [tuple(line[field] for field in fields) for line in site.slow_operations() if set(fields) <= set(line)]
    until("slow operations are logged", 120, lambda: len(lines()) >= 15)
    counts = collections.Counter(lines())
    ((values, count),) = counts.most_common(1)
    assert 2 * count > counts.total(), counts
    return values


def test_logs_name_a_slow_disk(binary, tmp_path):
    with Site(binary, tmp_path, 3) as site:
        site.slow.write_text("host-2/storage-node")
        site.write(query="?w=all")
        assert most_lines_have(site, "slowest_host") == ("host-2",)


def test_logs_name_the_bucket_of_a_hot_key(binary, tmp_path):
    with Site(binary, tmp_path, 3) as site:
        site.write()
        site.flood("--bucket=banners", "--keys=1")
        assert most_lines_have(site, "bucket", "key_digest")[0] == "banners"


def test_logs_name_the_bucket_of_large_values(binary, tmp_path):
    with Site(binary, tmp_path, 3) as site:
        site.write()
        for _ in range(60):
            site.write("photos", value=bytes(1_000_000))
        assert most_lines_have(site, "bucket", "bytes") == ("photos", "1000000")
