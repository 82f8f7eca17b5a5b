"""A release of the chart in the cluster that `kubectl` points to."""

import argparse
import base64
import json
import os
import pathlib
import subprocess

from tests.deploy.cluster import Door
from tests.support.harness import until

RELEASE, HOSTS, MORE = "atoll", 3, 5


def run(*command: object, within: float = 900) -> str:
    """What a command prints; RuntimeError with its complaint if it fails."""
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, timeout=within, check=False)
    if done.returncode:
        raise RuntimeError(f"{' '.join(map(str, command))[:200]}: {(done.stderr or done.stdout).strip()[-1500:]}")
    return done.stdout


class Release:
    """The release under test."""

    def __init__(self, root: pathlib.Path, options: argparse.Namespace, folder: pathlib.Path):
        self.chart, self.options, self.folder = root / "helm/atoll", options, folder
        self.auth_secret = "atoll-auth"
        self.namespace = f"atoll-test-{os.getpid()}"
        nodes = json.loads(run("kubectl", "get", "nodes", "-o", "json"))["items"]
        self.nodes = {
            node["metadata"]["name"]: next(a["address"] for a in node["status"]["addresses"] if a["type"] == "InternalIP") for node in nodes
        }
        assert len(self.nodes) >= HOSTS, f"{len(self.nodes)} nodes, {HOSTS} are needed"
        self.most = min(MORE, len(self.nodes))

    def kubectl(self, *words: object, within: float = 900) -> str:
        return run("kubectl", "-n", self.namespace, *words, within=within)

    def upgrade(self, *values: str, command: tuple[str, ...] = ("upgrade", "--reset-then-reuse-values")) -> None:
        """Returns when all pods are ready."""
        given = [word for value in values for word in ("--set", value)]
        run("helm", command[0], RELEASE, self.chart, "-n", self.namespace, *command[1:], *given, "--wait", "--timeout", "15m")
        self.settled()

    def settled(self) -> None:
        self.kubectl("rollout", "status", "statefulset", RELEASE, "--timeout=15m")
        until("the cluster is healthy", 300, lambda: self.atoll("health").split()[1] == "healthy" or "not yet")

    def atoll(self, *words: str, pod: int = 0) -> str:
        """The command line in a pod, with the key of the administrator."""
        command = ["kubectl", "-n", self.namespace, "exec", "-i", f"{RELEASE}-{pod}", "-c", "request-router", "--", "atoll", "--api-key-file", "-"]
        if self.encrypted():
            command += ["--ca", "/etc/atoll/tls/ca.crt", "--endpoint", f"https://{RELEASE}.{self.namespace}.svc.cluster.local:80"]
        done = subprocess.run([*command, *words], input=self.secret(self.auth_secret, "admin-key"), capture_output=True, text=True, timeout=900,
                              check=False)
        if done.returncode:
            raise RuntimeError(f"atoll {' '.join(words)}: {done.stderr.strip()[-500:]}")
        return done.stdout

    def succeeds(self, *words: str) -> bool | str:
        """True if that command of `atoll` succeeds, or its error."""
        try:
            self.atoll(*words)
        except RuntimeError as error:
            return str(error)
        return True

    def secret(self, name: str, key: str) -> str:
        return base64.b64decode(json.loads(self.kubectl("get", "secret", name, "-o", "json"))["data"][key]).decode()

    def encrypted(self) -> bool:
        return "tls.crt" in self.kubectl("get", "secrets", "-o", "jsonpath={.items[*].data}")

    def door(self) -> Door:
        """The Service through every node."""
        port = json.loads(self.kubectl("get", "service", RELEASE, "-o", "json"))["spec"]["ports"][0]["nodePort"]
        hosts = {name: (address, port) for name, address in self.nodes.items()}
        if not self.encrypted():
            return Door(key=self.secret(self.auth_secret, "admin-key").strip(), hosts=hosts)
        ca = self.folder / "ca.crt"
        ca.write_text(self.secret("atoll-tls", "ca.crt"))
        door = Door(ca, self.secret(self.auth_secret, "admin-key"), hosts)
        # The certificate names the Service, not the addresses of nodes.
        door.tls.check_hostname = False
        return door

    def pods(self) -> list[dict]:
        return json.loads(self.kubectl("get", "pods", "-l", "app.kubernetes.io/component=node", "-o", "json"))["items"]
