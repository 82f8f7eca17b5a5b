"""The packages on three plain machines: installed, founded, upgraded and removed by the commands of docs/install.md."""

import concurrent.futures
import pathlib
import re
import shutil
import sys

import pytest

from tests.deploy.cluster import Door, Load, ask, lost, share_session
from tests.deploy.lab import run, walk
from tests.deploy.machine import Machine, bridge
from tests.deploy.reader import Reader
from tests.support.harness import until
from tests.support.tools import ROOT

pytestmark = [pytest.mark.package, pytest.mark.isolated, pytest.mark.needs("systemctl", "strip", "dpkg-shlibdeps")]

HOSTS = (1, 2, 3)
SETTINGS = "/etc/atoll/atoll.env"
SERVICES = ("membership", "storage-node", "router", "anti-entropy-worker")
UNITS = "usr/lib/systemd/system"
# This host listens on the address of its network only.
ONE_NETWORK = "host-3"
INSTALL, OPERATIONS, UPGRADE = "docs/install.md", "docs/operations.md", "docs/upgrade.md"


class Lab:
    """The machines, and the packages that go there."""

    def __init__(self, root: pathlib.Path, folder: pathlib.Path):
        self.root, self.folder = root, folder
        (self.deb,), (self.newer,) = folder.glob("old/*.deb"), folder.glob("new/*.deb")
        (self.with_prefix,) = folder.glob("prefix/*.deb")
        (self.tarball,) = folder.glob("old/*.tar.gz")
        self.machines: list[Machine] = []
        self.reader = Reader(root, "package")
        self.key, self.endpoints = "", "http://127.0.0.1:7700"

    def atoll(self, *args: object) -> str:
        """A command of the administrator, on host-1."""
        return self.machines[0].run("env", f"ATOLL_API_KEY={self.key}", f"ATOLL_ENDPOINT={self.endpoints}", "atoll", *args)

    def follow(self, machine: Machine, start: str, page: str = INSTALL, of: str = "host-1") -> str:
        """Runs the block of a page that begins so, with another host in the place of host-1 if one is named."""
        text = self.reader.text(page, start).replace("host-1", of)
        variables = {"ATOLL_API_KEY": self.key, "ATOLL_ENDPOINT": self.endpoints} if self.key else {}
        return self.reader.run(self.machines, machine, text, **variables)

    def may_stop(self, machine: Machine) -> None:
        """Waits until the others can do without it."""
        until(f"{machine.name} may stop", 60, lambda: self.atoll("safe-to-stop", machine.name) is not None)

    @property
    def door(self) -> Door:
        return Door(key=self.key, hosts={m.name: (m.address, 7700) for m in self.machines})


def together(work, machines: list[Machine]) -> None:
    """The same work on all of them at the same time."""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(work, machines))


def processes(machine: Machine) -> dict[str, str]:
    """The process of each service that runs."""
    shown = machine.run("systemctl", "show", "--property=MainPID", *(f"atoll-{name}" for name in SERVICES))
    return {name: pid for name, pid in zip(SERVICES, re.findall(r"MainPID=(\d+)", shown), strict=True) if pid != "0"}


def restarted(machine: Machine, before: dict[str, str]) -> bool | str:
    """Whether all services run, and none in the process that it had before."""
    now = processes(machine)
    return len(now) == len(SERVICES) and not set(before.values()) & set(now.values()) or f"{before}, now {now}"


def put(package: pathlib.Path, machine: Machine) -> None:
    """Into the folder of the administrator. Syncing each file of it is for machines that shall survive a power cut."""
    shutil.copy(package, machine.file("/root"))
    machine.file("/etc/dpkg/dpkg.cfg.d/quick").write_text("force-unsafe-io\n")


def install(lab: Lab) -> str:
    """Files, user and units are there, and nothing runs before somebody says so."""
    bridge()
    lab.machines = [Machine(lab.folder, k) for k in HOSTS]
    for machine in lab.machines:
        until(f"{machine.name} has booted", 60, machine.booted)
    for machine in lab.machines:
        put(lab.with_prefix if machine.name == "host-2" else lab.deb, machine)
    together(lambda machine: lab.follow(machine, "sudo apt install"), lab.machines)
    first = lab.machines[0]
    assert not any(processes(machine) for machine in lab.machines)
    verify = "systemd-analyze verify --man=no ./atoll.target ./atoll*.service 2>&1 | grep -i atoll || true"
    complaints = first.shell(f"cd /usr/lib/systemd/system; {verify}")
    assert not complaints, complaints
    for command in ("atoll", "atoll-storage-node", "atoll-stage-join"):
        assert first.file(f"/usr/share/man/man1/{command}.1.gz").exists(), command
    return f"{lab.deb.name}, {lab.deb.stat().st_size / 1e6:.1f} MB"


def refused(lab: Lab) -> str:
    """Without secrets the services say what is missing, and are not started again and again."""
    machine = lab.machines[0]
    unit = "atoll-storage-node"
    machine.run("systemctl", "start", "atoll")
    until("the storage node is refused", 20, lambda: "failed" in machine.run("systemctl", "show", "--property=ActiveState", unit))
    log = machine.run("journalctl", "--no-pager", "--output=cat", f"--unit={unit}")
    (reason,) = [line for line in log.splitlines() if line.startswith("storage-node: ")]
    machine.run("systemctl", "stop", "atoll")
    return reason


def found(lab: Lab) -> str:
    """Secrets, settings, start and founding, as the page says."""
    first = lab.machines[0]
    lab.follow(first, "sudo /usr/share/atoll/make-secrets")
    for machine in lab.machines:
        configure(lab, machine)
    together(lambda machine: lab.follow(machine, "sudo systemctl"), lab.machines)
    lab.key = first.file("/etc/atoll/secrets/admin-key").read_text().strip()
    until("the hosts know each other", 30, lambda: lab.atoll("status").count("host-") == len(HOSTS))
    lab.follow(first, "export ATOLL_API_KEY")
    until("healthy", 60, lambda: healthy(lab))
    answer = lab.follow(first, "curl")
    assert answer == '{"book":1}', answer
    for number, machine in enumerate(lab.machines):
        assert ask(machine.name, "PUT", f"/v1/kv/carts/k{number}", b"v", door=lab.door).status == 204
        for other in lab.machines:
            assert ask(other.name, "GET", f"/v1/kv/carts/k{number}", door=lab.door).body == b"v"
    stranger = Door(hosts=lab.door.hosts)
    assert ask("host-1", "GET", "/v1/kv/carts/k0", door=stranger).status == 401
    return "three members; objects through each host, 401 without a key"


def configure(lab: Lab, machine: Machine) -> None:
    """Sets what the page says, as in an editor: all of it is in the file as it comes."""
    path = machine.file(SETTINGS)
    text = path.read_text()
    settings = dict(line.split("=", 1) for line in lab.reader.text(INSTALL, "ADDRESS=").splitlines())
    settings |= dict.fromkeys(("ADDRESS", "LISTEN", "LOCAL") if machine.name == ONE_NETWORK else ("ADDRESS",), machine.address)
    for name, value in settings.items():
        text, count = re.subn(rf"^#?{name}=.*$", f"{name}={value}", text, flags=re.MULTILINE)
        assert count == 1, name
    path.write_text(text)


def healthy(lab: Lab) -> bool | str:
    for machine in lab.machines:
        health = ask(machine.name, "GET", "/v1/cluster/health", door=lab.door).json()
        if health["status"] != "healthy" or health["pending_moves"]:
            return f"{machine.name}: {health}"
    return True


def redis(lab: Lab) -> str:
    """The Redis protocol is off, until the line of the page switches it on. It asks for API keys."""
    for machine in lab.machines:
        assert not lab.door.has_redis(machine.name), machine.name
        with machine.file(SETTINGS).open("a") as file:
            file.write(lab.reader.text(INSTALL, "ROUTER_OPTIONS="))
        machine.run("systemctl", "restart", "atoll-router")
    share_session(lab.door, "s1")
    assert Door(hosts=lab.door.hosts).redis("host-1", "GET", "s1").is_error(b"NOAUTH")
    until("healthy", 60, lambda: healthy(lab))
    return "a session through each host, NOAUTH without a key"


def upgrade(lab: Lab) -> str:
    """One host after the other gets a newer package, while clients write."""
    settings = [machine.file(SETTINGS).read_bytes() for machine in lab.machines]
    lab.endpoints = ",".join(f"http://{machine.address}:7700" for machine in lab.machines)
    with Load(writers=2, door=lab.door) as load:
        load.progress("all run")
        for machine in lab.machines:
            lab.may_stop(machine)
            before = processes(machine)
            put(lab.newer, machine)
            lab.follow(machine, "export ATOLL_ENDPOINT", UPGRADE, of=machine.name)
            assert restarted(machine, before) is True, restarted(machine, before)
            load.progress(f"{machine.name} is back")
    assert not load.refused, f"{len(load.refused)} refused: {load.refused[:3]}"
    missing = lost(load.acked, hosts=("host-2",), door=lab.door)
    assert not missing, f"{len(missing)} lost: {missing[:5]}"
    assert settings == [machine.file(SETTINGS).read_bytes() for machine in lab.machines]
    versions = {machine.run("dpkg-query", "-W", "-f=${Version}", "atoll") for machine in lab.machines}
    assert versions == {run("dpkg-deb", "--field", lab.newer, "Version").strip()}, versions
    return f"{len(load.acked)} writes, {load.retried} of them at a second host, none refused or lost"


def scheduled_backup(lab: Lab) -> str:
    """Each timer can be enabled, and its service needs only a location."""
    machine = lab.machines[0]
    machine.shell("install -d -o atoll /var/backups/atoll; echo LOCATION=/var/backups/atoll > /etc/atoll/secrets/backup.env")
    for unit in ("atoll-scheduled-backup", "atoll-frequent-backup"):
        machine.run("systemctl", "enable", "--now", f"{unit}.timer")
        machine.shell(f"timeout 60 systemctl start {unit} || {{ journalctl --no-pager -u {unit}; exit 1; }}")
        machine.run("systemctl", "disable", "--now", f"{unit}.timer")
    return machine.run("atoll", "backup", "verify", "/var/backups/atoll").split(",")[0]


def own_unit(lab: Lab) -> str:
    """The services have the common settings, and a unit of the user has none of them, whatever package was there before."""
    for machine in lab.machines:
        machine.file("/etc/systemd/system/atoll-backup.service").write_text("[Service]\nType=oneshot\nExecStart=/usr/bin/touch /root/saved\n")
        machine.run("systemctl", "start", "atoll-backup")
        assert machine.file("/root/saved").exists(), machine.name
        shown = machine.run("systemctl", "show", "--property=DropInPaths,PartOf", "--value", "atoll-backup")
        assert not shown.strip(), f"{machine.name}: {shown}"
        machine.file("/etc/systemd/system/atoll-backup.service").unlink()
        users = machine.run("systemctl", "show", "--property=User", "--value", *(f"atoll-{name}" for name in SERVICES)).split()
        assert users == ["atoll"] * len(SERVICES), f"{machine.name}: {users}"
    return ""


def restart(lab: Lab) -> str:
    """The short name stands for all four services, also to stop them: then none is left when the command returns."""
    machine = lab.machines[0]
    lab.may_stop(machine)
    before = processes(machine)
    lab.follow(lab.machines[1], "atoll safe-to-stop", OPERATIONS)
    until("all have started again", 10, lambda: restarted(machine, before))
    machine.run("systemctl", "stop", "atoll")
    assert not processes(machine), processes(machine)
    codes = machine.run("systemctl", "show", "--property=Result", *(f"atoll-{name}" for name in SERVICES)).split()
    assert codes == ["Result=success"] * len(SERVICES), codes
    machine.run("systemctl", "start", "atoll.target")
    until("healthy again", 60, lambda: healthy(lab))
    return ""


def remove(lab: Lab) -> str:
    """Settings and data survive the package, until it is purged."""
    machine = lab.machines[2]
    machine.run("dpkg", "--remove", "atoll")
    assert not machine.file("/usr/bin/atoll").exists()
    kept = [SETTINGS, "/etc/atoll/secrets/peer-keys", "/var/lib/atoll/storage/records.redb"]
    assert all(machine.file(path).exists() for path in kept), machine.shell("ls -R /etc/atoll /var/lib/atoll")
    machine.install(lab.newer)
    machine.run("systemctl", "start", "atoll")
    until("healthy with the host that is back", 60, lambda: healthy(lab))
    machine.run("dpkg", "--purge", "atoll")
    left = machine.shell("find /etc /var/lib /usr -xdev -name '*atoll*' -newer /etc/hostname")
    assert not left, left
    return ""


def unpacked(lab: Lab) -> str:
    """The tarball runs in the package's place, and keeps the settings when it is unpacked again."""
    machine = lab.machines[2]
    shutil.copy(lab.tarball, machine.file("/root"))
    lab.follow(machine, "sudo tar")
    lab.follow(lab.machines[0], "sudo /usr/share/atoll/make-secrets")
    configure(lab, machine)
    settings = machine.file(SETTINGS).read_bytes()
    lab.follow(machine, "sudo systemctl")
    until("the empty host is known", 60, lambda: "not_replaced" in lab.atoll("health", "--json"))
    lab.atoll("replace", machine.name, "--lost", "--wait", "--yes")
    until("all services are ready", 60, lambda: machine.run("atoll", "health", "--local") is not None)
    unpack = lab.reader.text(INSTALL, "sudo tar").splitlines()[0]
    lab.reader.run(lab.machines, machine, f"{unpack} --exclude='*/etc'")
    assert machine.file(SETTINGS).read_bytes() == settings
    return lab.tarball.name


def read(lab: Lab) -> str:
    """No block of the pages is left."""
    assert not lab.reader.unread, lab.reader.unread
    return ""


def packages(root: pathlib.Path, folder: pathlib.Path, binary: list[str]) -> None:
    """Those of this checkout, and the same program twice more: as a newer version, and with one drop-in for
    the prefix `atoll-`, as released packages have it."""
    run(sys.executable, root / "packaging/build", "--quick", "--out", folder / "old", *binary)
    (deb,) = folder.glob("old/*.deb")
    (folder / "new").mkdir()
    run("dpkg-deb", "--raw-extract", deb, folder / "new/tree")
    control = folder / "new/tree/DEBIAN/control"
    shutil.copytree(folder / "new/tree", folder / "prefix/tree", symlinks=True)
    for drop_ins in list((folder / "prefix/tree" / UNITS).glob("*.service.d")):
        shutil.copytree(drop_ins, drop_ins.with_name("atoll-.service.d"), dirs_exist_ok=True)
        shutil.rmtree(drop_ins)
    control.write_text(re.sub(r"^Version: .*$", r"\g<0>.1", control.read_text(), flags=re.MULTILINE))
    # Both pages name the file of this version.
    for name in ("new", "prefix"):
        run("dpkg-deb", "--root-owner-group", "-Znone", "--build", folder / name / "tree", folder / name / deb.name)


@pytest.fixture
def lab(binary, lab_folder):
    packages(ROOT, lab_folder, ["--bin", binary])
    return Lab(ROOT, lab_folder)


def test_debian_package_and_tarball(lab):
    walk([install, refused, found, redis, upgrade, own_unit, scheduled_backup, restart, remove, unpacked, read], lab)
