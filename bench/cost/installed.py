"""Atoll as the comparison with other stores runs it: with the threads of an installation, and with a session bucket."""

from bench.cost.atoll import Atoll
from bench.cost.rebuild import run
from bench.cost.system import SESSION_TTL_S
from tests.support.harness import eventually

# The bucket that the manual recommends.
SESSIONS = ("sessions", "--delete-wins", "--pr=2", "--pw=2", f"--ttl-s={SESSION_TTL_S}", "--touch-interval-s=3m")


class InstalledAtoll(Atoll):
    """`atoll dev` divides the cores among its hosts. Here each service runs with its settings, but with the default number of threads."""

    def start(self) -> None:
        """Replaces the processes of `atoll dev`, host by host."""
        super().start()
        for host in range(1, self.hosts + 1):
            self.command("stop", str(host))
            for settings in self.folder.glob(f"data/host-{host}/*.toml"):
                self.spawn(self.binary, settings.stem, "--config", settings, "--set", "runtime.worker_threads=0")
            eventually("the cluster is healthy", lambda: run(self, "health", "--strict").returncode == 0)
        run(self, "bucket", "set", *SESSIONS).check_returncode()

    def pids(self) -> list[int]:
        """All services, without `atoll dev`."""
        return [process.pid for process in self.processes if process is not self.dev.process]
