"""A cluster of `atoll dev` on free ports in a directory of its own, a Prometheus that scrapes it, and a load that
makes things happen. All of them are contexts: started on entry, stopped by pid and gone on exit."""

import contextlib
import functools
import json
import os
import pathlib
import random
import socket
import ssl
import subprocess
import tempfile
import threading
import time
import urllib.parse
import uuid
from collections.abc import Callable, Iterator
from typing import Self

from tests.support.harness import PORTS_PER_HOST, Dev, free_base, until
from tests.support.http import Client, Response, fetch, request
from tests.support.resp import Connection

# Processes by the name that `atoll dev` and Kubernetes give them, with the offset of their metrics port.
CONTAINERS = {"request-router": 1, "storage-node": 11, "membership-svc": 21, "anti-entropy-worker": 31}
NAMESPACE = "dev"


@contextlib.contextmanager
def in_clear(atoll: pathlib.Path, hosts: int) -> Iterator[tuple[int, pathlib.Path]]:
    """A cluster of `atoll dev` as users try it: the port of its first router, and a folder, of which `data` is its own."""
    with tempfile.TemporaryDirectory(prefix="atoll-clear-") as name:
        base, folder = free_base(hosts), pathlib.Path(name)
        with Dev(atoll, folder / "data", "--hosts", hosts, "--base-port", base):
            yield base, folder


class DevCluster:
    """Hosts of `atoll dev --secure`, numbered from 1. They are linked with a second region."""

    def __init__(self, atoll: pathlib.Path, hosts: int = 3, spare: int = 1):
        self.atoll, self.hosts = atoll, hosts
        self.base = free_base(hosts + spare, regions=2)

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as stack:
            self.folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="atoll-monitoring-", ignore_cleanup_errors=True)))
            stack.enter_context(Dev(self.atoll, self.folder / "data", "--hosts", self.hosts, "--base-port", self.base, "--secure", "--regions", 2))
            until("the cluster is healthy", 60, lambda: self.health() == "healthy" or self.health())
            self._running = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._running.close()

    def router(self, host: int) -> int:
        """Port of a host's router."""
        return self.base + PORTS_PER_HOST * (host - 1)

    def key(self) -> str:
        """The API key that may do everything; an OSError before there is one."""
        return (self.folder / "data/admin-key").read_text().strip()

    def tls(self) -> ssl.SSLContext:
        """How a host of the cluster speaks TLS; an OSError before there are certificates."""
        context = ssl.create_default_context(cafile=self.folder / "data/ca.crt")
        context.load_cert_chain(self.folder / "data/tls.crt", self.folder / "data/tls.key")
        return context

    def endpoints(self) -> str:
        """All routers, for the command line."""
        return ",".join(f"https://127.0.0.1:{self.router(host)}" for host in range(1, self.hosts + 1))

    def command(self, *args: object, timeout: float = 300) -> str:
        """A command of `atoll` that must succeed."""
        about_dev = args[0] == "dev"
        where = ["--data", self.folder / "data"] if about_dev else ["--endpoint", self.endpoints()]
        environment = {**os.environ, "ATOLL_TIMEOUT_MS": "20000", "ATOLL_API_KEY": self.key(), "ATOLL_CA_FILE": str(self.folder / "data/ca.crt")}
        command = [self.atoll, *map(str, args), *where]
        done = subprocess.run(command, capture_output=True, text=True, timeout=timeout, env=environment, check=False)
        if done.returncode:
            raise RuntimeError(f"atoll {' '.join(map(str, args))}: exit {done.returncode}\n{done.stdout}{done.stderr}")
        return done.stdout

    def connect(self, host: int, offset: int = 0) -> Client:
        """A connection to the router of a host, or to another of its listeners."""
        return Client(f"127.0.0.1:{self.router(host) + offset}", 10, self.tls(), {"Authorization": f"Bearer {self.key()}"})

    def ask(self, host: int, method: str, path: str, body: bytes | None = None, offset: int = 0, **headers: str) -> Response:
        """One request on a connection of its own."""
        with self.connect(host, offset) as client:
            return client.request(method, path, body, **headers)

    @contextlib.contextmanager
    def connected(self) -> Iterator[Callable[..., Response]]:
        """Yields an `ask` that keeps its connections, for one thread."""
        with contextlib.ExitStack() as stack:
            client = functools.cache(lambda host: stack.enter_context(self.connect(host)))
            yield lambda host, *args, **headers: client(host).request(*args, **headers)

    def redis(self, host: int, *commands: tuple[str, ...]) -> None:
        """A pipeline of commands to the router of a host, on a connection of its own."""
        with Connection("127.0.0.1", self.router(host) + 2, self.tls()) as link:
            link.pipeline([("AUTH", self.key()), *commands])

    def health(self) -> str:
        """What the first router says of the cluster."""
        return self.ask(1, "GET", "/v1/cluster/health").json()["status"]

    def scrape(self, host: int, container: str) -> str:
        """The metrics of one process."""
        answer = self.ask(host, "GET", "/metrics", offset=CONTAINERS[container])
        assert answer.status == 200, (host, container, answer.status)
        return answer.body.decode()


class Traffic:
    """Clients of the first `hosts` routers: reads, writes, siblings, deletes, sessions, and requests that are refused."""

    def __init__(self, cluster: DevCluster, hosts: int = 2, clients: int = 3):
        self.cluster, self.hosts = cluster, hosts
        self.done = 0
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=(random.Random(i),), daemon=True) for i in range(clients)]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def _run(self, dice: random.Random) -> None:
        with self.cluster.connected() as ask:
            while not self._stop.is_set():
                try:
                    self._turn(ask, dice)
                except OSError:
                    # The host of this turn is away; the next turn takes another.
                    time.sleep(0.05)
                time.sleep(0.01)

    def _turn(self, ask: Callable[..., Response], dice: random.Random) -> None:
        """One key: written twice without looking (siblings), read, merged, deleted now and then; and a mistake."""
        host, key = dice.randint(1, self.hosts), f"/v1/kv/load/{dice.randrange(200)}"
        ask(host, "PUT", key, dice.randbytes(300))
        if dice.random() < 0.3:
            name = str(uuid.UUID(int=dice.getrandbits(128)))
            for _ in range(2):
                ask(host, "PUT", key, b"twice", Idempotency_Key=name)
        seen = ask(host, "GET", key)
        if seen.status in (200, 300):
            ask(host, "PUT", key, b"merged", X_Atoll_Context=seen.context)
        ask(host, "GET", f"{key}?r=1")
        if dice.random() < 0.1:
            ask(host, "DELETE", key)
            ask(host, "GET", key)
        if dice.random() < 0.1:
            ask(host, "GET", f"{key}?no_such_parameter=1")
            ask(host, "PUT", f"{key}?pw=3&w=3&timeout_ms=300", b"all of them")
        if dice.random() < 0.2:
            self.cluster.redis(host, ("SET", key, "alice", "EX", "60"), ("GET", key), ("EXPIRE", key, "60"), ("LPUSH", key, "refused"))
        self.done += 1

    def progress(self, what: str, turns: int = 30) -> None:
        """So many turns more."""
        goal = self.done + turns
        until(f"load while {what}", 180, lambda: self.done >= goal)


def condition_of(labels: dict[str, str]) -> str:
    """What a series of `ALERTS` reports. An alert with a single condition has no such label."""
    return labels.get("condition", labels["alertname"].removeprefix("Atoll"))


class PrometheusServer:
    """Debian's Prometheus on a free port. Its series are in `folder`/tsdb."""

    def __init__(self, folder: pathlib.Path):
        self.folder = folder
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            self.port = probe.getsockname()[1]

    def config(self) -> dict:
        """Scrapes nothing."""
        return {}

    def __enter__(self) -> Self:
        folder = self.folder
        folder.mkdir(exist_ok=True)
        # JSON is YAML.
        (folder / "prometheus.yml").write_text(json.dumps(self.config()))
        self.log = open(folder / "log", "wb")
        command = ["prometheus", f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/tsdb",
                   f"--web.listen-address=127.0.0.1:{self.port}", "--log.level=warn"]
        self.process = subprocess.Popen(command, stdout=self.log, stderr=self.log, start_new_session=True)
        self.begun = time.time()
        try:
            until("Prometheus is ready", 120, self.ready)
        except BaseException:
            print((folder / "log").read_text()[-2000:])
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        try:
            self.process.wait(20)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        self.log.close()

    def ready(self) -> bool:
        """It listens before it answers: until its storage is open, every query gets a 503."""
        answer = fetch("GET", f"http://127.0.0.1:{self.port}/-/ready", timeout=30)
        return answer.status == 200

    def api(self, path: str, **query: object):
        """The data of an answer."""
        url = f"http://127.0.0.1:{self.port}/api/v1/{path}?{urllib.parse.urlencode(query)}"
        answer = request("GET", url, timeout=30)
        assert answer.status == 200, f"{query}: {answer.text[:500]}"
        return answer.json()["data"]


class Prometheus(PrometheusServer):
    """Scrapes a cluster, with the labels that pods have on Kubernetes."""

    def __init__(self, cluster: DevCluster, hosts: int, rules: pathlib.Path):
        super().__init__(cluster.folder / "prometheus")
        self.cluster, self.hosts, self.rules = cluster, hosts, rules

    def config(self) -> dict:
        """Scrapes every second, evaluates the rules every second."""
        targets = [
            {"targets": [f"127.0.0.1:{self.cluster.router(host) + offset}"],
             "labels": {"namespace": NAMESPACE, "pod": f"host-{host}", "container": container}}
            for host in range(1, self.hosts + 1) for container, offset in CONTAINERS.items()
        ]
        return {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": [str(self.rules)],
            "scrape_configs": [{
                "job_name": "atoll", "static_configs": targets,
                "scheme": "https", "tls_config": {"ca_file": str(self.cluster.folder / "data/ca.crt")},
            }],
        }

    def ready(self) -> bool:
        """It also scrapes the founders."""
        return super().ready() and self.up() >= self.cluster.hosts * len(CONTAINERS)

    def up(self) -> int:
        """Processes that are scraped."""
        result = self.api("query", query="sum(up)")["result"]
        return int(result[0]["value"][1]) if result else 0

    def samples(self, query: str) -> list[tuple[dict, list[float]]]:
        """Every series of a query over the whole run, second by second."""
        data = self.api("query_range", query=query, start=self.begun, end=time.time(), step="1s")
        return [(series["metric"], [float(v) for _, v in series["values"]]) for series in data["result"]]
