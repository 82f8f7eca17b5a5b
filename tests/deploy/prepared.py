"""The cluster of docs/install.md without systemd: hosts run the command lines of the package's units with the bundles of `atoll prepare`."""

import re
import shlex
import subprocess
from pathlib import Path

from tests.deploy.blocks import blocks
from tests.support.harness import until
from tests.support.hosts import SERVICES, SUBNET, Hosts, sh
from tests.support.tools import ROOT

UNITS = ROOT / "packaging/root/usr/lib/systemd/system"
# The name of the test's own address.
BALANCER = "lb.example.com"


def block(page: str, start: str) -> str:
    """The code block of a page that begins with these words."""
    (text,) = (one.text for one in blocks(ROOT, page) if one.text.startswith(start))
    return text


class Prepared(Hosts):
    """Three hosts with TLS and API keys, known by DNS names or by IP addresses. `extra` is appended to each atoll.env. For `isolated` tests only."""

    def __init__(self, binary: Path, by_name: bool, extra: str) -> None:
        super().__init__(binary, 3)
        self.by_name, self.desk = by_name, Path(self.folder.name)
        names = "".join(f"{self.ip(k)} db{k}.example.com\n" for k in self.numbers())
        (self.desk / "hosts").write_text(f"127.0.0.1 localhost\n{SUBNET}.254 {BALANCER}\n{names}")
        sh("mount", "--bind", self.desk / "hosts", "/etc/hosts")
        self.shell(self.readdress(block("docs/install.md", "atoll prepare host-1")))
        self.unpack(".tar")
        for k in self.numbers():
            with (self.data(k) / "atoll.env").open("a") as file:
                file.write(extra)

    def readdress(self, text: str) -> str:
        """Replaces the manual's addresses with those of these hosts."""
        return re.sub(r"10\.0\.0\.(\d)", r"db\1.example.com" if self.by_name else rf"{SUBNET}.\1", text)

    def shell(self, script: str) -> str:
        """Runs commands on the operator's machine, and returns their output."""
        script = f'atoll() {{ {shlex.quote(self.binary)} "$@"; }}\n{script}'
        done = subprocess.run(["bash", "-ec", script], cwd=self.desk, capture_output=True, text=True, timeout=120, check=False)
        if done.returncode:
            raise RuntimeError(f"{script}\n{done.stdout}{done.stderr}")
        return done.stdout

    def unpack(self, suffix: str) -> None:
        """Installs an archive from `atoll prepare` on each host. The host's folder stands for /etc/atoll and /var/lib."""
        for k in self.numbers():
            self.data(k).mkdir(exist_ok=True)
            sh("tar", "--no-same-owner", "-C", self.data(k), "-xf", self.desk / f"atoll-cluster/host-{k}{suffix}")

    def start(self, k: int) -> None:
        (defaults,) = re.findall(r"^Environment=(.*)", (ROOT / "packaging/host.conf").read_text(), re.MULTILINE)
        home = self.data(k)
        for service in SERVICES:
            if (known := self.processes.get((k, service))) and known.poll() is None:
                continue
            (arguments,) = re.findall(r"ExecStart=/usr/bin/atoll (.*)", (UNITS / f"atoll-{service}.service").read_text().replace("\\\n", ""))
            script = f'{defaults}\n{(home / "atoll.env").read_text()}\nexec "$0" {arguments}'.replace("/var/lib", "%S").replace("/etc/atoll", "%S")
            command = ["nsenter", f"--net=/run/netns/{self.tag}-{k}", "sh", "-afec", script.replace("%S", str(home)), self.binary]
            with (home / f"{service}.log").open("ab") as log:
                self.processes[k, service] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, umask=0o077)

    def found(self) -> None:
        """The hosts form the cluster by themselves."""
        until("the cluster is healthy", 180, lambda: "healthy" in self.shell(". atoll-cluster/client.env; atoll health --strict"))
