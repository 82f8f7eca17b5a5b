"""Runs a process under callgrind, and reads its profiles."""

import collections
import dataclasses
import os
import pathlib
import subprocess
from collections.abc import Sequence

# Every allocation is a call of one of these functions of jemalloc. A stripped binary has no names.
ALLOCATOR = {f"_rjem_{name}" for name in ("malloc", "mallocx", "calloc", "realloc", "rallocx")}
# Callgrind would count every byte of `rep movsb` as an instruction.
TUNABLES = f"glibc.cpu.x86_rep_movsb_threshold={2**30}:glibc.cpu.x86_rep_stosb_threshold={2**30}"
# jemalloc trims its thread caches every 10 ms at most. Under callgrind it would do so for nearly every request.
MALLOC_CONF = f"tcache_gc_incr_bytes:{4 * 2**20}"


@dataclasses.dataclass
class Profile:
    """What one or more processes have executed."""

    instructions: float = 0
    allocations: float = 0
    # Instructions by caller and callee, including everything that the callee calls.
    calls: collections.Counter[tuple[str, str]] = dataclasses.field(default_factory=collections.Counter)

    def add(self, file: pathlib.Path) -> None:
        """Adds a dump with uncompressed names."""
        caller, callee, lines = "", "", iter(file.read_text().splitlines())
        for line in lines:
            field, _, value = line.partition("=")
            if field == "fn":
                caller = value
            elif field == "cfn":
                callee = value
            elif field == "calls":
                self.allocations += int(value.split()[0]) * (callee in ALLOCATOR)
                self.calls[caller, callee] += sum(map(int, next(lines).split()[1:2]))
            elif line.startswith("totals:"):
                self.instructions += int(line.split()[1])


class Traced:
    """A service under callgrind. It starts without instrumentation, and ends when its input is closed."""

    def __init__(self, command: Sequence[str], output: pathlib.Path):
        self.output, self.dumps = output, 0
        options = ["--tool=callgrind", "--instr-atstart=no", "--compress-strings=no", "--fair-sched=yes", f"--callgrind-out-file={output}"]
        with open(f"{output}.log", "wb") as log:
            environment = os.environ | {"GLIBC_TUNABLES": TUNABLES, "_RJEM_MALLOC_CONF": MALLOC_CONF}
            self.process = subprocess.Popen(["valgrind", *options, *command], stdin=subprocess.PIPE, stdout=log, stderr=log, env=environment)

    def control(self, *words: str) -> None:
        """Sends a monitor command."""
        subprocess.run(["vgdb", f"--pid={self.process.pid}", *words], check=True, capture_output=True, timeout=120)

    def dump(self) -> pathlib.Path:
        """Writes the counts to a file, and resets them."""
        self.control("dump")
        self.dumps += 1
        return pathlib.Path(f"{self.output}.{self.dumps}")
