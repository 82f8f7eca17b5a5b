"""What the Rust sources say: health routes and names of metrics. The chart is held to it."""

import pathlib
import re
import tomllib

# Container: folder of the crate, its settings file.
SERVICES = {
    "membership-svc": ("membership-svc", "membership.toml"),
    "storage-node": ("storage-node", "storage.toml"),
    "request-router": ("request-router", "router.toml"),
    "anti-entropy-worker": ("anti-entropy-worker", "anti-entropy.toml"),
}

# Metrics of the process collector, and those that Prometheus itself makes.
FOREIGN_METRICS = {
    "up", "process_resident_memory_bytes", "process_cpu_seconds_total", "process_open_fds", "process_max_fds", "process_start_time_seconds",
}

METRIC = re.compile(r"\b(?:atoll|process)_[a-z0-9_]+\b|\bup\b")
HISTOGRAM_ENDS = ("_bucket", "_count", "_sum")


class Sources:
    """The workspace at `root`, and a binary that was built from it."""

    def __init__(self, root: pathlib.Path, atoll: pathlib.Path | None = None):
        self.root, self.atoll = root, atoll

    def health_routes(self) -> set[str]:
        """Routes of the metrics listener."""
        text = "".join((self.root / file).read_text() for file in ("service-kit/src/http/admin.rs", "request-router/src/serving/http.rs"))
        return set(re.findall(r'\.route\("([^"]+)"', text))

    def metrics(self) -> set[str]:
        """Names that some process registers."""
        names = set(FOREIGN_METRICS)
        for path in self.root.glob("*/src/**/*.rs"):
            text = path.read_text()
            names.update(re.findall(r'"(atoll_[a-z0-9_]+)"', text))
            # Names that are made of a prefix of the crate and a suffix.
            for prefix in re.findall(r'format!\("(atoll_[a-z0-9_]*)\{name\}"', text):
                names.update(prefix + suffix for suffix in re.findall(r'"([a-z][a-z0-9_]+)"', text))
        return names

    def literal_metrics(self) -> set[str]:
        """Names that the sources have in full, or as a prefix of their crate with a suffix."""
        names = set()
        for path in self.root.glob("*/src/**/*.rs"):
            text = path.read_text()
            code = text.split("#[cfg(test)]\nmod tests {")[0]
            names.update(n for n in re.findall(r'"(atoll_[a-z0-9_]+)"', code) if not n.endswith("_"))
        return names

    def version(self) -> str:
        """Version of the workspace."""
        manifest = tomllib.loads((self.root / "Cargo.toml").read_text())
        return manifest["workspace"]["package"]["version"]


def selectors_of(expression: str) -> set[str]:
    """The selectors of a query, with their matchers and without their ranges."""
    names = r"(?:atoll|process)_[a-z0-9_]+|\bup\b"
    return {m[0] for m in re.finditer(rf"(?:{names})(?:\{{[^}}]*\}})?", re.sub(r"\b(?:by|without)\s*\([^)]*\)", "", expression))}


def metrics_of(expression: str) -> set[str]:
    """Names of metrics in a query, histograms without the ends of their series."""
    bare = re.sub(r'"(?:[^"\\]|\\.)*"', '""', expression)
    bare = re.sub(r"\b(?:by|without|on|ignoring|group_left|group_right)\s*\([^)]*\)", "", bare)
    bare = re.sub(r"\{[^}]*\}", "", bare)
    names = set()
    for name in METRIC.findall(bare):
        for end in HISTOGRAM_ENDS:
            name = name.removesuffix(end)
        names.add(name)
    return names
