"""Three nodes of Cassandra that sync their commit log before they answer, with quorums of two. Their client is in Go."""

import json
import pathlib
import subprocess

from bench.cost.system import PEERS, SESSION_TTL_S, VALUE_BYTES, Row, Seen, System
from tests.support.harness import eventually, free_ports
from tests.support.tools import cached, require

NODES = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
# Java optimizes what it has run for some minutes.
WARM_UP_S = 180
HEAP = "1G"

# Packages of Java that it has to be let into, by module.
OPENED = {
    "java.base": "java.io java.lang java.lang.module java.lang.reflect java.math java.net java.nio java.util java.util.concurrent"
    " java.util.concurrent.atomic jdk.internal.loader jdk.internal.math jdk.internal.misc jdk.internal.module jdk.internal.ref"
    " jdk.internal.reflect jdk.internal.util.jar sun.nio.ch",
    "java.management.rmi": "com.sun.jmx.remote.internal.rmi",
    "java.rmi": "sun.rmi.registry sun.rmi.server sun.rmi.transport.tcp",
    "jdk.management": "com.sun.management.internal",
    "jdk.compiler": "com.sun.tools.javac.file",
}


class Cassandra(System):
    """A cluster of Cassandra."""

    def __init__(self, folder: pathlib.Path):
        super().__init__("cassandra", folder)
        require("openjdk-17-jdk-headless", "mvn")
        cache = cached("cassandra", "go build -o load .; mvn --quiet --batch-mode dependency:copy-dependencies -DoutputDirectory=cassandra", PEERS)
        self.jars, self.client = cache / "cassandra", cache / "load"

    def start(self) -> None:
        """Starts one node after the other, makes the table, and loads it until Java has optimized the way of a request."""
        self.port, storage = (free_ports("127.0.0.1", [0]) for _ in range(2))
        for node in NODES:
            self.spawn(*self.command(node, storage))
            eventually(f"{node} takes clients", lambda: self.log.read_text().count("Starting listening for CQL clients") == len(self.processes), 120)
        for operation in ("save", "put", "get"):
            self.load(Row(operation, 64), WARM_UP_S / 3)

    def command(self, node: str, storage: int) -> list[object]:
        """The command of a node."""
        folder = self.folder / node
        (folder / "data").mkdir(parents=True)
        # JSON is YAML.
        (folder / "cassandra.yaml").write_text(json.dumps(self.settings(node, storage)))
        opened = [
            f"--add-{how}={module}/{package}=ALL-UNNAMED" for module, all_of in OPENED.items() for package in all_of.split() for how in ("exports", "opens")
        ]
        # Cassandra 5.0 runs on no later Java.
        java = next(pathlib.Path("/usr/lib/jvm").glob("java-17-openjdk-*/bin/java"))
        return [
            java, f"-Xms{HEAP}", f"-Xmx{HEAP}", *opened, f"-javaagent:{next(self.jars.glob('jamm-*.jar'))}",
            f"-Dcassandra.config=file://{folder}/cassandra.yaml", f"-Dcassandra.storagedir={folder}", "-Dcassandra-foreground=yes",
            "-Dcassandra.ring_delay_ms=5000", "-cp", f"{self.jars}/*", "org.apache.cassandra.service.CassandraDaemon",
        ]  # fmt: skip

    def settings(self, node: str, storage: int) -> dict[str, object]:
        """The settings of a node; the rest is as Cassandra has it."""
        seeds = {"class_name": "org.apache.cassandra.locator.SimpleSeedProvider", "parameters": [{"seeds": f"{NODES[0]}:{storage}"}]}
        return {
            "cluster_name": "cost",
            "num_tokens": 16,
            "partitioner": "org.apache.cassandra.dht.Murmur3Partitioner",
            "endpoint_snitch": "SimpleSnitch",
            "seed_provider": [seeds],
            "listen_address": node,
            "rpc_address": node,
            "storage_port": storage,
            "native_transport_port": self.port,
            "commitlog_sync": "batch",
            # There is nothing to fetch from the others.
            "auto_bootstrap": False,
        }

    def load(self, row: Row, seconds: float) -> Seen:
        """One load."""
        options = {
            "hosts": ",".join(f"{node}:{self.port}" for node in NODES),
            "operation": row.operation,
            "clients": row.clients,
            "pause": f"{row.pause_ms}ms",
            "duration": f"{seconds}s",
            "keys": row.keys,
            "bytes": VALUE_BYTES,
            "ttl": SESSION_TTL_S,
        }
        command = [self.client, *(f"-{name}={value}" for name, value in options.items())]
        done = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True)
        return Seen(**json.loads(done.stdout))
