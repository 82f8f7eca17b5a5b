"""A laboratory for containers: an engine of its own in namespaces of its own. However a run ends, the kernel ends
everything that it has started."""

import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time
from typing import Self


def docker_client() -> str:
    """Debian's client has BuildKit built in; a newer one without buildx may come earlier in PATH. A fixture may install it."""
    return "/usr/bin/docker" if os.access("/usr/bin/docker", os.X_OK) else "docker"


def compose_command() -> list[str]:
    """A program of its own, or a plugin of the client."""
    return ["/usr/bin/docker-compose"] if os.access("/usr/bin/docker-compose", os.X_OK) else [docker_client(), "compose"]


# Tenths of a second until the engine has to answer. Minutes, as a nice program may wait long for a processor.
ENGINE_STARTS_WITHIN = 3000


def run(*command: object, **options: object) -> str:
    """Standard output of a command that must succeed."""
    done = subprocess.run([str(c) for c in command], capture_output=True, text=True, check=False, **options)
    if done.returncode:
        raise RuntimeError(f"{' '.join(map(str, command))}: exit {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


def walk(steps: list, lab: object) -> None:
    """Runs steps that depend on each other, and prints a line for each."""
    for step in steps:
        begun = time.monotonic()
        text = step(lab)
        print(f"ok   {step.__name__:<10} {time.monotonic() - begun:5.1f} s  {text}", flush=True)


class Outside:
    """Before the namespaces, where the network is: prepares a folder, and removes it."""

    def __enter__(self) -> Self:
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="atoll-lab-"))
        return self

    def __exit__(self, *_: object) -> None:
        name = self.folder.name
        for _ in range(100):
            # Of each controller, or of all in one; the last processes may still be ending.
            for top in (pathlib.Path("/sys/fs/cgroup"), *pathlib.Path("/sys/fs/cgroup").iterdir()):
                for group in sorted(top.glob(f"{name}/**/"), reverse=True):
                    subprocess.run(["rmdir", group], capture_output=True, check=False)
            shutil.rmtree(self.folder, ignore_errors=True)
            if not self.folder.exists() and not list(pathlib.Path("/sys/fs/cgroup").glob(f"**/{name}")):
                return
            time.sleep(0.1)
        print(f"{self.folder} or control groups of this name are left", file=sys.stderr)


class Engine:
    """dockerd by hand, inside the namespaces, which end it."""

    def __init__(self, folder: pathlib.Path):
        self.folder = folder
        self.env = {**os.environ, "DOCKER_HOST": f"unix://{folder}/docker.sock", "DOCKER_BUILDKIT": "1"}

    def start(self) -> None:
        self.be_nice()
        limits = {"nofile": {"Name": "nofile", "Hard": 4096, "Soft": 4096}}
        config = {
            "data-root": f"{self.folder}/data", "exec-root": f"{self.folder}/exec", "pidfile": f"{self.folder}/docker.pid",
            "hosts": [f"unix://{self.folder}/docker.sock"], "bridge": "none", "storage-driver": "overlay2",
            # Where raising limits is not allowed, a container with the engine's default does not start.
            "default-ulimits": limits,
            "cgroup-parent": f"/{self.folder.name}",
        }
        (self.folder / "daemon.json").write_text(json.dumps(config))
        with open(self.folder / "dockerd.log", "wb") as log:
            command = ["dockerd", "--config-file", f"{self.folder}/daemon.json"]
            process = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)
        for _ in range(ENGINE_STARTS_WITHIN):
            if process.poll() is not None:
                break
            if subprocess.run([docker_client(), "version"], env=self.env, capture_output=True, check=False).returncode == 0:
                return
            time.sleep(0.1)
        raise RuntimeError("dockerd does not answer\n" + (self.folder / "dockerd.log").read_text()[-2000:])

    def be_nice(self) -> None:
        """Containers get the processor time of this program's niceness, which ends at the border of a control group. Where one
        hierarchy has all controllers, they get that of any other group."""
        group = pathlib.Path("/sys/fs/cgroup/cpu", self.folder.name)
        if group.parent.exists():
            group.mkdir()
            # The kernel's scale: 1024 for 0, a fifth less for each step.
            (group / "cpu.shares").write_text(str(round(1024 * 0.8 ** os.nice(0))))

    def docker(self, *args: object, **options: object) -> str:
        return run(docker_client(), *args, env=self.env, **options)

    def logs(self, container: str) -> str:
        """Everything that a container has printed."""
        done = subprocess.run([docker_client(), "logs", container], env=self.env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        return done.stdout
