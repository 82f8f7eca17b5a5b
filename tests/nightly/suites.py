"""The suites of `just nightly` and `just release-check`."""

import re
import secrets
import shlex

from tests.nightly.runner import Suite
from tests.support.tools import TARGET

BIN = shlex.quote(str(TARGET / "release"))
PYTEST = ".ci/venv pytest --verbose --capture=no --durations=10 --seed=1"
# The build of CI, with debug assertions and an optimized core.
CARGO_TEST = "cargo test --workspace --locked"
CLUSTERS = f"CASES_FACTOR=4 {CARGO_TEST} --test smoke --test integration -- --include-ignored --test-threads=2"
# These only compute, so they take the CPU time that the others leave.
SIMULATION = f"nice -n 19 {CARGO_TEST} --test simulation --"
RUNTIMES = f"python3 -m tests.support.tools chromium && ATOLL_BINARY={BIN}/atoll clients/javascript/check runtimes.nightly.js"
CLIENTS = " && ".join(f"NIGHTLY=1 ATOLL_BINARY={BIN}/atoll clients/{name}/check" for name in ("python", "javascript", "go"))
THREE_YEARS = f"ATOLL_SIM_DAYS=1095 ATOLL_SIM_COUNTERS=250 {SIMULATION}"


def system(marker: str, minutes: float, options: str = "") -> Suite:
    return Suite(marker, f"{PYTEST} --bin={BIN} -m {marker} {options}", minutes)


def self_building(marker: str, minutes: float) -> Suite:
    return Suite(marker, f"{PYTEST} -m {marker}", minutes)


def properties(name: str, factor: int, minutes: float) -> Suite:
    """Runs whole targets, so that no property test is missed. They also have tests with deadlines, which `nice` would starve."""
    settings = f"PROPTEST_RNG_SEED=1 PROPTEST_CASES={256 * factor} CASES_FACTOR={factor}"
    return Suite(name, f"{settings} {CARGO_TEST} --lib --test it -- --include-ignored", minutes)


def search(name: str, minutes: int) -> Suite:
    """Runs the simulations with new seeds. The timeout leaves room for the last seed."""
    settings = f"ATOLL_SIM_BASE={secrets.randbelow(10**9)} ATOLL_SIM_SECONDS={60 * minutes}"
    return Suite(name, f"{settings} {SIMULATION} --ignored --nocapture", minutes + 10, is_search=True)


def builds(suites: list[Suite]) -> list[str]:
    """The commands that build and install what these suites need, before any of them is timed."""
    commands, steps = " ".join(suite.command for suite in suites), []
    if BIN in commands:
        steps.append("cargo build --release --locked -p atoll-cli -p tests --bin atoll --bin atoll-workload")
    if CARGO_TEST in commands:
        steps += ["python3 -m tests.support.tools ip unshare", f"{CARGO_TEST} --no-run", f"{CARGO_TEST} --no-run --test integration --test simulation"]
    if markers := re.findall(r" -m (\w+)", " ".join(suite.command for suite in suites if PYTEST in suite.command)):
        steps.append(f".ci/venv pytest --quiet --prepare -m '{' or '.join(markers)}'")
    return steps


# Most suites wait more than they compute, so four lanes share two cores.
NIGHTLY = [
    [
        system("backups", 45, "-k 'not test_earlier'"),
        system("monitoring", 20),
        Suite("incidents", f"{PYTEST} --bin={BIN} -m incidents", 35, runs_alone=True),
        # Alone, because it keeps both cores busy.
        Suite("retries", f"{PYTEST} --bin={BIN} -m retries", 45, runs_alone=True),
        system("volumes", 20),
        system("openapi", 20),
        system("java", 40),
        Suite("runtimes", RUNTIMES, 20),
        Suite("clients", CLIENTS, 40),
        system("mistakes", 20),
        system("upgrade", 25),
        # With a loopback of its own, because these tests ignore the port reservations of the others.
        # Alone, because some of them check a documented time, and the load of other suites can stall their debug build for seconds.
        Suite("cluster", f"unshare --net sh -c 'ip link set lo up && {CLUSTERS}'", 60, runs_alone=True),
    ],
    [system("sessions", 75), system("proxies", 30), system("console", 45), system("package", 15), system("heavy", 15), system("reliability", 30)],
    # The fault tests mostly wait for timeouts, and would take more than an hour in turn.
    [system("aged", 45), system("regions", 50), system("chaos", 60, "--numprocesses=3"), system("applications", 40)],
    [
        Suite("sim", f"ATOLL_SIM_SEEDS=1000 {SIMULATION} invariants regions", 60),
        Suite("mutants", f"{SIMULATION} _noticed consumers_follow_aged_regions", 30),
        Suite("api-docs", "nice -n 19 .ci/tool just api-docs", 30),
        Suite("aged-sim", f"ATOLL_SIM_SEED=0 {THREE_YEARS} aged_runs_show", 60),
        system("feed", 40),
        properties("properties", 4, 40),
        Suite("fuzz", f"nice -n 19 {PYTEST} -m fuzz --set=seconds=30", 30, is_search=True),
        search("search", 5),
    ],
]

# Each needs the whole machine, or a build of its own.
RELEASE_CHECK = [
    [
        system("scale", 60),
        Suite("large-backups", f"{PYTEST} --bin={BIN} -m backups -k 'test_scale or test_rollback_cost or test_frequent_cost' --set=objects=1000000", 120),
        Suite("all-aged-sims", f"{THREE_YEARS} aged_runs", 60),
        search("long-search", 60),
        properties("long-properties", 20, 90),
        self_building("compose", 60),
        self_building("pods", 60),
        self_building("dockerfile", 90),
        self_building("crates", 60),
        self_building("performance", 240),
    ]
]
