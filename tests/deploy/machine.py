"""Plain Debian machines with a systemd of their own, in the namespaces of a laboratory. Each has a copy of this machine's
root that only it writes to, its package database included, and an address on one bridge."""

import pathlib
import shutil
import subprocess

from tests.deploy.lab import run

NETWORK = "10.77.2"

# As on a real machine, but for what it must not see or change of the one that it runs on. Arguments: root, name.
BOOT = """
set -e
cd "$1"
mount -t proc proc proc
mount --bind proc/sys proc/sys
mount -o remount,bind,ro proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
for folder in dev run tmp; do mount -t tmpfs tmpfs $folder; done
for device in null zero full random urandom tty; do touch dev/$device; mount --bind /dev/$device dev/$device; done
mkdir dev/shm dev/pts
mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
hostname "$2"
pivot_root . mnt
umount -l /mnt
exec env -i container=lab PATH=/usr/sbin:/usr/bin:/sbin:/bin /lib/systemd/systemd --unit=basic.target
"""


def bridge() -> None:
    """The network of the machines, which this program is on, too."""
    # Whatever the namespaces of the machines are called ends with the laboratory.
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    run("ip", "link", "add", "lab", "type", "bridge")
    run("ip", "address", "add", f"{NETWORK}.254/24", "dev", "lab")
    run("ip", "link", "set", "lab", "up")


class Machine:
    """Number `k`, called host-k."""

    def __init__(self, folder: pathlib.Path, k: int):
        self.name, self.address = f"host-{k}", f"{NETWORK}.{k}"
        self.folder = folder / self.name
        self._network(k)
        self._disk()
        self._start()

    def _network(self, k: int) -> None:
        run("ip", "netns", "add", self.name)
        run("ip", "link", "add", f"lab{k}", "master", "lab", "type", "veth", "peer", "name", "eth0", "netns", self.name)
        run("ip", "link", "set", f"lab{k}", "up")
        run("ip", "-n", self.name, "address", "add", f"{self.address}/24", "dev", "eth0")
        for link in ("lo", "eth0"):
            run("ip", "-n", self.name, "link", "set", link, "up")

    def _disk(self) -> None:
        written, root = self.folder / "written", self.folder / "root"
        # Services that this machine has enabled are not wanted there, nor what it does from time to time.
        for unit in ("timers.target", "sockets.target.wants", "sysinit.target.wants"):
            path = written / "etc/systemd/system" / unit
            path.parent.mkdir(parents=True, exist_ok=True)
            path.symlink_to("/dev/null")
        (written / "etc/hostname").write_text(f"{self.name}\n")
        (written / "etc/fstab").write_text("")
        for folder in (root, self.folder / "work"):
            folder.mkdir()
        options = f"lowerdir=/,upperdir={written},workdir={self.folder / 'work'}"
        run("mount", "-t", "overlay", "overlay", "-o", options, root)
        # Else each installation indexes the manual of everything that is installed here.
        (root / "var/lib/man-db/auto-update").unlink(missing_ok=True)
        # A machine that was a container once may forbid packages to start and restart services.
        (root / "usr/sbin/policy-rc.d").unlink(missing_ok=True)

    def _start(self) -> None:
        top = pathlib.Path("/sys/fs/cgroup")
        group = (top / "unified" if (top / "unified").exists() else top) / self.folder.parent.name / self.name
        group.mkdir(parents=True)
        command = ["nsenter", f"--net=/run/netns/{self.name}", "unshare", "--pid", "--mount", "--cgroup", "--uts", "--ipc", "--fork",
                   "--kill-child", "sh", "-c", BOOT, "boot", self.folder / "root", self.name]
        enter = 'echo $$ >"$0/cgroup.procs"; exec "$@"'
        with open(self.folder / "console", "wb") as console:
            self.process = subprocess.Popen(["sh", "-c", enter, group, *command], stdin=subprocess.DEVNULL, stdout=console, stderr=console)

    @property
    def init(self) -> int:
        """Its first process, as this program sees it."""
        children = pathlib.Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split()
        if len(children) != 1:
            raise RuntimeError(f"{self.name} does not run: {(self.folder / 'console').read_text()[-1000:]}")
        return int(children[0])

    def run(self, *command: object, **options: object) -> str:
        """Standard output of a command there, by root, that must succeed."""
        environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "DEBIAN_FRONTEND": "noninteractive"}
        return run("nsenter", f"--target={self.init}", "--all", "--wdns=/", *command, env=environment, **options)

    def shell(self, script: str, **options: object) -> str:
        """The same for a line of shell."""
        return self.run("sh", "-ec", script, **options)

    def install(self, package: pathlib.Path) -> None:
        """Installs or upgrades one package."""
        shutil.copy(package, self.file("/root"))
        # Syncing each file is for machines that shall survive a power cut.
        self.run("dpkg", "--force-unsafe-io", "--install", f"/root/{package.name}")

    def booted(self) -> bool | str:
        """Whether it is up."""
        state = self.shell("systemctl is-active basic.target || true").strip()
        return state == "active" or state

    def file(self, path: str) -> pathlib.Path:
        """One of its files."""
        return self.folder / "root" / path.lstrip("/")
