"""What a request costs: CPU time of all server processes, of systems that are loaded in turns on one machine.

`cost` is the median over the rounds of the first system's time for a request, divided by that of this one: the figure to
compare between machines. Microseconds vary threefold from one machine to another. `reads` are those of the disk
for one request. They include the reads of other programs, and are `nan` if the temporary directory is on no block device."""

import argparse
import contextlib
import json
import pathlib
import statistics
import tempfile
import time
from collections.abc import Sequence
from typing import NamedTuple

from bench.cost import chart, cold, hosts, rebuild, spike
from bench.cost.atoll import Atoll, executable
from bench.cost.cassandra import Cassandra
from bench.cost.etcd import Etcd
from bench.cost.installed import InstalledAtoll
from bench.cost.system import KEYS, PEERS, Row, Seen, System
from bench.cost.valkey import Valkey
from tests.support.tools import cached, valkey_programs

SECONDS = 3
# Each load starts at the first key again, so a single one must reach the last. Etcd's is split into three.
FILL_S, FILL_PUTS = (10, 30, 90), 3 * KEYS
# Idle servers use less CPU time than this, together.
IDLE_CORES = 0.2
SETTLE_CHECK_S, SETTLE_CHECKS_MAX = 0.3, 30

ROWS = {
    "bare answer": Row("bare", 64),
    "get": Row("get", 64),
    "get r=1": Row("get", 64, "?r=1"),
    "put, overwrite": Row("put", 64),
    "put buffered": Row("put", 64, "?durability=buffered"),
    "put, new key": Row("new", 64),
    "put, if absent": Row("create", 64),
    "save of a session": Row("save", 64),
    # The figures are those of one item.
    "get, batch of 100": Row("get", 8, batch=100),
    "put, batch of 100": Row("put", 8, batch=100),
    "get, 1 client": Row("get", 1),
    "put, 1 client": Row("put", 1),
    # Ten clients that pause for 20 ms.
    "get, 500/s": Row("get", 10, pause_ms=20),
    "put, 500/s": Row("put", 10, pause_ms=20),
}


class Measured(NamedTuple):
    """What the clients saw of one load, and what a request took."""

    seen: Seen
    cpu_us: float
    reads: float


def settle(systems: Sequence[System]) -> None:
    """Waits until no system is still busy with an earlier load, which would slow down the next system."""
    for _ in range(SETTLE_CHECKS_MAX):
        before = sum(system.cpu_s() for system in systems)
        time.sleep(SETTLE_CHECK_S)
        if sum(system.cpu_s() for system in systems) - before < IDLE_CORES * SETTLE_CHECK_S:
            return


def fill(system: System, operation: str) -> None:
    """Writes the keys before the first get or save."""
    loads = (system.load(Row(operation, 64), seconds) for seconds in FILL_S)
    if not any(seen.requests - seen.errors >= FILL_PUTS for seen in loads):
        raise SystemExit(f"{system.name} is too slow to take {FILL_PUTS} puts in {FILL_S[-1]} s")


def measure(system: System, row: Row) -> Measured:
    """One turn of one system."""
    cpu_before = system.cpu_s()
    reads_before = system.disk_reads()
    seen = system.load(row, SECONDS)
    requests = max(1, seen.requests)
    return Measured(seen, 1_000_000 * (system.cpu_s() - cpu_before) / requests, (system.disk_reads() - reads_before) / requests)


def table(first: list[Measured], turns: list[Measured]) -> dict[str, float]:
    """The medians of one load, beside the first system."""
    middle = {name: statistics.median(getattr(turn.seen, name) for turn in turns) for name in ("p50_ms", "p99_ms", "p999_ms")}
    return {
        "cost": statistics.median(ours.cpu_us / theirs.cpu_us for ours, theirs in zip(first, turns, strict=True)),
        "cpu_us": statistics.median(turn.cpu_us for turn in turns),
        "reads": statistics.median(turn.reads for turn in turns),
        "per_s": statistics.median(turn.seen.requests for turn in turns) / SECONDS,
        **middle,
        "errors": sum(turn.seen.errors for turn in turns),
    }


def takes_part(system: System, row: Row) -> bool:
    """False if the system has no such load."""
    if row.operation == "create":
        return isinstance(system, Atoll | Etcd)
    return isinstance(system, Atoll) or not (row.query or row.batch or row.operation == "bare")


def compare(systems: Sequence[System], rows: dict[str, Row], rounds: int) -> dict[str, dict[str, dict[str, float]]]:
    """The tables of all systems, by their names."""
    memory = {system.name: [system.memory_mb()] for system in systems}
    for system in systems:
        fill(system, "put")
        if isinstance(system, Atoll):
            # Its sessions are in a bucket of their own.
            fill(system, "save")
    turns: dict[str, dict[str, list[Measured]]] = {system.name: {} for system in systems}
    for _ in range(rounds):
        for name, row in rows.items():
            for system in systems:
                if takes_part(system, row):
                    if row.operation == "save":
                        # Atoll's sessions displace the keys of the other rows from its memtables. That checkpoint is no cost of a save.
                        system.load(row, SECONDS)
                    settle(systems)
                    turns[system.name].setdefault(name, []).append(measure(system, row))
    first = turns[systems[0].name]
    tables = {of: {name: table(first[name], seen) for name, seen in loads.items()} for of, loads in turns.items()}
    for system in systems:
        idle, loaded = *memory[system.name], system.memory_mb()
        tables[system.name]["memory"] = {"idle_mb": idle, "loaded_mb": loaded}
    return tables


def show(tables: dict[str, dict[str, dict[str, float]]]) -> None:
    """The tables as text."""
    print(f"{'':20}{'cost':>7}{'us CPU':>8}{'reads':>8}{'per s':>8}{'p50 ms':>8}{'p99 ms':>8}{'p99.9':>8}{'errors':>8}")
    for system, loads in tables.items():
        memory = loads.pop("memory")
        print(f"{system}: {memory['idle_mb']:.0f} MB of memory idle, {memory['loaded_mb']:.0f} MB after the loads")
        for name, row in loads.items():
            costs = f"{row['cost']:7.2f}{row['cpu_us']:8.0f}{row['reads']:8.3f}"
            seen = f"{row['per_s']:8.0f}{row['p50_ms']:8.1f}{row['p99_ms']:8.1f}{row['p999_ms']:8.1f}{row['errors']:8.0f}"
            print(f"  {name:18}{costs}{seen}")


def number_namesakes(systems: Sequence[System]) -> None:
    """The tables are kept by name, but two builds often have the same file name."""
    taken: set[str] = set()
    for place, system in enumerate(systems, 1):
        while system.name in taken:
            system.name += f" ({place})"
        taken.add(system.name)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("atoll", type=executable, help="a release build")
    parser.add_argument("--beside", type=executable, metavar="ATOLL", action="append", default=[], help="another build; may be repeated")
    parser.add_argument("--peers", default="", help="any of etcd, cassandra and valkey, with commas between them")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--rows", default="", metavar="WORD", help="only the rows that have this word")
    parser.add_argument("--json", action="store_true", help="print the tables as JSON")
    parser.add_argument("--chart", type=pathlib.Path, metavar="FILE", help="write a chart of the CPU times, as SVG")
    parser.add_argument("--short", action="store_true", help="leave out the slow disk, the larger clusters, the spike and the rebuild; so do --rows and --json")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="atoll-cost-") as name, contextlib.ExitStack() as running:
        folder = pathlib.Path(name)
        known = {
            "etcd": lambda: Etcd(cached("etcd", "go build -o ./ go.etcd.io/etcd/server/v3", PEERS) / "server", folder / "etcd"),
            "cassandra": lambda: Cassandra(folder / "cassandra"),
            "valkey": lambda: Valkey(valkey_programs(), folder / "valkey"),
        }
        first, *others = (InstalledAtoll(binary.resolve(), folder / str(place)) for place, binary in enumerate([args.atoll, *args.beside]))
        systems: list[System] = [first, *others]
        systems += [known[peer]() for peer in args.peers.split(",") if peer]
        number_namesakes(systems)
        for system in systems:
            running.enter_context(system)
        tables = compare(systems, {name: row for name, row in ROWS.items() if args.rows in name}, args.rounds)
        parts = {name: first.parts(ROWS[name]) for name in ("get", "put, overwrite")}
    if args.chart:
        args.chart.write_text(chart.draw(tables), encoding="utf-8")
    if args.json:
        print(json.dumps({"systems": tables, "parts": parts}))
    else:
        show(tables)
        for name, shares in parts.items():
            print(f"{name}: {', '.join(f'{share:.0%} {part}' for part, share in shares.items() if share >= 0.01)}")
    if not (args.short or args.rows or args.json):
        for part in (cold, hosts, spike, rebuild):
            print(flush=True)
            part.measure(first.binary)


if __name__ == "__main__":
    main()
