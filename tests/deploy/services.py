"""What the binary says about the settings of its services."""

import functools
import subprocess
import tempfile
import tomllib
from pathlib import Path
from typing import Any

SUBCOMMANDS = {"membership-svc": "membership", "storage-node": "storage-node", "request-router": "router", "anti-entropy-worker": "anti-entropy-worker"}


@functools.cache
def configuration(atoll: Path, service: str, file: str = "", **environment: str) -> dict[str, Any]:
    """The settings that result from the text of a configuration file and an environment. Fails if the service rejects either."""
    with tempfile.NamedTemporaryFile("w", suffix=".toml", encoding="utf-8") as config:
        print(file, file=config, flush=True)
        done = subprocess.run([atoll, SUBCOMMANDS[service], "--config", config.name, "--print-config"], env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{service}: {done.stderr}"
    return tomllib.loads(done.stdout)


def default_ports(atoll: Path, service: str) -> tuple[int, ...]:
    """The ports of the API and of metrics."""
    return tuple(int(configuration(atoll, service)[name].rpartition(":")[2]) for name in ("listen", "metrics_listen"))
