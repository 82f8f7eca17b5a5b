"""A secured cluster from the bundles of `atoll prepare`, by the commands of docs/install.md. The operator sits at a machine of their own."""

import json

import pytest

from tests.deploy.lab import run, walk
from tests.deploy.machine import NETWORK, Machine, bridge
from tests.deploy.reader import Reader
from tests.deploy.test_package import INSTALL, processes, together
from tests.support.harness import until
from tests.support.tools import ROOT

pytestmark = [pytest.mark.package, pytest.mark.isolated, pytest.mark.needs("systemctl", "nft", "strip", "dpkg-shlibdeps")]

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
    # While the cluster forms, the command tries one router after the other.
    audit = "".join(founder.file("/var/lib/atoll/router/audit.log").read_text() for founder in lab.machines[:3])
    assert "API key 'app'" in audit
    assert "read,write,delete" in machine.run("atoll", "keys", "list")
    machine.shell("install -d -o atoll /var/backups/atoll; echo LOCATION=/var/backups/atoll >> /etc/atoll/backup.env")
    machine.shell("timeout 60 systemctl start atoll-scheduled-backup || { journalctl --no-pager -u atoll-scheduled-backup; exit 1; }")
    return machine.run("atoll", "backup", "verify", "/var/backups/atoll").split(",")[0]


def add_a_host(lab):
    text = lab.reader.text(INSTALL, "atoll prepare host-4")
    lab.type(text.replace(".4@", ".44@"))
    until("the typo is named", 60, lambda: "advertised address" in lab.machines[3].run("journalctl", "-u", "atoll-membership"))
    assert lab.is_healthy(3) is True
    new = lab.machines[3]
    new.run("nft", "add table inet wall; add chain inet wall in { type filter hook input priority 0; }")
    for port in (7710, 7720):
        new.run("nft", f"flush chain inet wall in; add rule inet wall in iifname eth0 tcp dport {port} drop")
        lab.type(text.replace("enable --now", "restart"))
        closed = f"advertised address {new.address}:{port}"
        until("the closed port is named", 60, lambda closed=closed: closed in new.run("journalctl", "-u", "atoll-membership"))
        assert json.loads(lab.atoll("health --json"))["nodes"] == 3
    new.run("nft", "delete table inet wall")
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
    return ""


def host_without_router(lab):
    machine = lab.machines[2]
    machine.run("systemctl", "stop", "atoll-router")
    assert "router_unavailable" in lab.atoll("health --json")
    machine.shell("sed -i 's/^MEMBERSHIP_OPTIONS=\"/&--set advertise.router= /' /etc/atoll/atoll.env; systemctl restart atoll-membership")
    until("healthy without that router", 60, lambda: lab.is_healthy(4))
    assert machine.shell("systemctl is-active atoll-router || true").strip() == "inactive"
    return ""


def change_address(lab):
    lab.machines[1].shell(f"ip address flush dev eth0; ip address add {NETWORK}.12/24 dev eth0")
    lab.type(lab.reader.text(INSTALL, "atoll prepare host-2"))
    until("healthy at the new address", 60, lambda: lab.is_healthy(4))
    return ""


def assert_old_key_is_rejected(lab):
    call = f'curl -s -o /dev/null -w "%{{http_code}}" --cacert atoll-cluster/ca.crt https://{NETWORK}.4:7700/v1/api-keys'
    assert lab.type(f'{call} -H "Authorization: Bearer $(cat old-key)"') == "401"


def lose_admin_key(lab):
    lab.type("mv atoll-cluster/admin-key old-key")
    lab.type(lab.reader.text(INSTALL, "KEY=$(atoll keys new admin-2"))
    assert_old_key_is_rejected(lab)
    assert "admin-2" in lab.machines[3].run("atoll", "keys", "list")
    assert not lab.reader.unread, lab.reader.unread
    return ""


def rebuild(lab):
    """Without the first founder, and from a directory that has moved."""
    lab.type("mkdir moved; mv atoll-cluster old-key moved")
    lab.folder /= "moved"
    lab.atoll("backup --out saved")
    together(lambda machine: machine.shell("systemctl stop atoll 'atoll-*'; rm -rf /var/lib/atoll/*"), lab.machines)
    path = lab.folder / "atoll-cluster/cluster.json"
    inventory = json.loads(path.read_text())
    del inventory["hosts"][0]
    path.write_text(json.dumps(inventory))
    lab.type("atoll prepare " + " ".join("{name}={address}@{zone}".format(**host) for host in inventory["hosts"]))
    steps = lab.reader.text(INSTALL, SET_UP[1]).replace("host-1", "host-4").splitlines()
    lab.type("\n".join(steps[:-1]))
    for text in (f"{NETWORK}.3:7720: ", "Connection refused", "founder host-2"):
        until(f"the log has {text}", 60, lambda text=text: text in lab.machines[3].run("journalctl", "-u", "atoll-membership"))
    lab.type(steps[-1])
    until("the new cluster is healthy", 90, lambda: lab.is_healthy(3))
    lab.atoll("restore saved")
    assert lab.atoll("get notes alice").strip() == '{"book":1}'
    assert_old_key_is_rejected(lab)
    return ""


def test_cluster_from_bundles(binary, lab_folder):
    steps = [install, ten_commands, on_the_hosts, add_a_host, renew, host_without_router, change_address, lose_admin_key, rebuild]
    walk(steps, Lab(binary, lab_folder))
