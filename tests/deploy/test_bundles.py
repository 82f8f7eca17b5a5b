"""A secured cluster from the bundles of `atoll prepare`, by the commands of docs/install.md. The operator sits at a machine of their own."""

import json

import pytest

from tests.deploy.lab import run, walk
from tests.deploy.machine import Machine, bridge
from tests.deploy.reader import Reader
from tests.deploy.test_package import INSTALL, processes, together
from tests.support.harness import until
from tests.support.tools import ROOT

pytestmark = [pytest.mark.package, pytest.mark.isolated, pytest.mark.needs("systemctl", "strip", "dpkg-shlibdeps")]

SET_UP = ("atoll prepare host-1", "ssh root@host-1 tar", ". atoll-cluster/client.env")


class Lab:
    def __init__(self, binary, folder):
        self.binary, self.folder, self.machines = binary, folder, []
        self.reader = Reader(ROOT, "bundles")

    def type(self, text):
        desk = f'cd {self.folder}\natoll() {{ {self.binary} "$@"; }}\nunset -f curl\n'
        return self.reader.run(self.machines, self.machines[0], desk + text)

    def atoll(self, words):
        return self.type(f". atoll-cluster/client.env\natoll {words}")

    def is_healthy(self, hosts):
        health = json.loads(self.atoll("health --json"))
        return (health["status"], health["nodes"], health["pending_moves"]) == ("healthy", hosts, 0) or health


def install(lab):
    run(ROOT / "packaging/build", "--quick", "--out", lab.folder, "--bin", lab.binary)
    bridge()
    lab.machines = [Machine(lab.folder, k) for k in (1, 2, 3, 4)]
    for machine in lab.machines:
        until(f"{machine.name} has booted", 60, machine.booted)
    together(lambda machine: machine.install(next(lab.folder.glob("*.deb"))), lab.machines)
    return ""


def ten_commands(lab):
    text = "".join(lab.reader.text(INSTALL, start) for start in SET_UP)
    commands = text.replace("\\\n", "").strip().splitlines()
    assert len(commands) <= 10 and not any(mark in text for mark in ("&&", ";", "|")), commands
    lab.type(text)
    until("healthy", 60, lambda: lab.is_healthy(3))
    assert lab.atoll("get notes alice").strip() == '{"book":1}'
    by_system = ". atoll-cluster/client.env\nunset ATOLL_CA_FILE\nSSL_CERT_FILE=atoll-cluster/ca.crt atoll --system-ca health"
    assert "healthy" in lab.type(by_system)
    return f"{len(commands)} commands"


def on_the_hosts(lab):
    machine = lab.machines[1]
    assert "rack-3" in machine.run("atoll", "status")
    assert "API key 'app'" in lab.machines[0].file("/var/lib/atoll/router/audit.log").read_text()
    assert "read,write,delete" in machine.run("atoll", "keys", "list")
    machine.shell("install -d -o atoll /var/backups/atoll; echo LOCATION=/var/backups/atoll >> /etc/atoll/backup.env")
    machine.shell("timeout 60 systemctl start atoll-scheduled-backup || { journalctl --no-pager -u atoll-scheduled-backup; exit 1; }")
    return machine.run("atoll", "backup", "verify", "/var/backups/atoll").split(",")[0]


def add_a_host(lab):
    text = lab.reader.text(INSTALL, "atoll prepare host-4")
    lab.type(text.replace(".4@", ".44@"))
    until("the typo is named", 60, lambda: "advertised address" in lab.machines[3].run("journalctl", "-u", "atoll-membership"))
    assert lab.is_healthy(3) is True
    lab.type(text.replace("enable --now", "restart"))
    until("four members", 120, lambda: lab.is_healthy(4))
    return ""


def renew(lab):
    machine = lab.machines[0]

    def expiry():
        page = machine.run("curl", "--silent", "127.0.0.1:7701/metrics")
        return [line for line in page.splitlines() if line.startswith("atoll_tls_certificate_expires")]

    before = expiry(), processes(machine)
    lab.type(lab.reader.text(INSTALL, "atoll prepare --renew"))
    until("the new certificate is in use", 30, lambda: expiry() != before[0])
    assert processes(machine) == before[1] and lab.is_healthy(4) is True
    assert not lab.reader.unread, lab.reader.unread
    return ""


def test_cluster_from_bundles(binary, lab_folder):
    walk([install, ten_commands, on_the_hosts, add_a_host, renew], Lab(binary, lab_folder))
