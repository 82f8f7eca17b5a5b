# Development commands. `just --list` shows them.

set positional-arguments

# Runs everything that CI runs. Needs root.
check:
    .ci/run

# Checks formatting, lints, types, licences and API docs.
lint:
    cargo fmt --all --check
    cargo fmt --manifest-path tests/fuzz/Cargo.toml --check
    .ci/venv ruff check --quiet
    .ci/venv mypy
    npx --yes @biomejs/biome@2.6.11 lint request-router/assets tests
    .ci/venv cargo deny --log-level error --locked check licenses bans sources
    cargo clippy --workspace --all-targets --locked -- -D warnings
    cargo clippy --manifest-path tests/fuzz/Cargo.toml --target-dir "${CARGO_TARGET_DIR:-target}" --no-default-features --locked -- -D warnings
    RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked

# Runs the Rust tests.
test-rust *ARGS:
    cargo test --workspace --locked "$@"

# Runs system tests with pytest, for example `just test -m ci`. Most need root. See tests/README.md.
test +ARGS:
    @.ci/venv pytest "$@"

# Tests the Python and JavaScript clients and the examples against BINARY.
test-clients BINARY:
    ATOLL_BINARY="$1" clients/python/check
    ATOLL_BINARY="$1" clients/javascript/check
    ATOLL_BINARY="$1" examples/shop/check
    ATOLL_BINARY="$1" examples/generated-clients/check -k "schemas or page"

# Runs formatting, lints and unit tests for the crates changed since COMMIT.
quick *COMMIT:
    .ci/quick "$@"

# The first seed of the simulations: a new one for each run. The commands print it.
sim_base := env("ATOLL_SIM_BASE", choose("9", "123456789"))

# Runs the protocol simulation with COUNT new seeds.
sim COUNT="2000":
    ATOLL_SIM_BASE={{sim_base}} ATOLL_SIM_SEEDS={{COUNT}} cargo test --release --locked -p simulation -- --nocapture

# Fuzzes the given parsers, or all of them, for SECONDS of CPU time each.
fuzz SECONDS="600" *TARGETS: (_suite "fuzz" "--set" "seconds=" + SECONDS "-k" replace(TARGETS, " ", " or "))

# Runs a benchmark, for example `just cost ATOLL --beside OTHER --peers etcd,cassandra,valkey`. Without arguments, lists the others.
cost *ARGS:
    @python3 -m bench.cost "$@"

# Regenerates `dashboards`, the chart's `readme`, or the `commands`, `metrics` or `settings` page.
generate +ARGS:
    @.ci/venv python -m tools.generate "$@"

# Builds the documentation site in target/site, and checks its links.
site:
    site/build.py

# Checks the dependencies against the RustSec advisories, which it downloads.
advisories:
    .ci/venv cargo deny --locked check advisories

# Lints the GitHub workflows.
workflows:
    .ci/tool actionlint

# Writes the bill of materials and the licence notices for the image.
supply *DIR:
    docker/supply_chain.py "$@"

# Builds the Debian package and the tarball. `--bin FILE` packages an existing binary.
package *ARGS:
    packaging/build "$@"

# Records a profile for profile-guided optimization.
profile:
    docker/make-profile

# Starts a three-host cluster on this machine.
dev:
    cargo run -- dev

# Runs the given nightly suites, or all of them, and continues after a failure. Needs root, and takes hours.
nightly *SUITES:
    #!/usr/bin/env bash
    set -euo pipefail
    suites={{quote(SUITES)}}
    [[ -n "$suites" ]] || suites="$({{quote(just_executable())}} suites)"
    failed=
    for suite in $suites; do
        {{quote(just_executable())}} "nightly-$suite" || failed+=" $suite"
    done
    [[ -z "$failed" ]] || { echo "failed suites:$failed" >&2; exit 1; }

# Lists the nightly suites. Every recipe named nightly-SUITE is one, and gets its own job in the nightly workflow.
suites:
    @{{quote(just_executable())}} --summary --unsorted | tr ' ' '\n' | sed -n 's/^nightly-//p'

nightly-sim: (sim "20000")

nightly-cluster: (test-rust "--test" "integration" "--" "--ignored" "--test-threads=2")

nightly-properties:
    CASES_FACTOR=20 PROPTEST_CASES=5000 cargo test --release --locked --workspace

nightly-aged-sim:
    ATOLL_SIM_BASE={{sim_base}} ATOLL_SIM_DAYS=1095 ATOLL_SIM_COUNTERS=250 cargo test --release --locked -p simulation aged_runs

nightly-generated-clients:
    cargo build --locked -p atoll-cli
    ATOLL_BINARY=target/debug/atoll examples/generated-clients/check

_suite MARKER *ARGS:
    @.ci/venv pytest --verbose --capture=no -m "$@"

nightly-fuzz: (_suite "fuzz")
nightly-console: (_suite "console")
nightly-monitoring: (_suite "monitoring" "--release")
nightly-sessions: (_suite "sessions")
nightly-chaos: (_suite "chaos")
nightly-regions: (_suite "regions")
nightly-backups: (_suite "backups" "--release" "--set=objects=1000000")
nightly-aged: (_suite "aged" "--release")
nightly-scale: (_suite "scale" "--release")
nightly-reliability: (_suite "reliability" "--release")
nightly-upgrade: (_suite "upgrade")
nightly-key-index: (_suite "key_index")
nightly-package: (_suite "package")
nightly-dockerfile: (_suite "dockerfile")
nightly-compose: (_suite "compose")
nightly-pods: (_suite "pods")
nightly-crates: (_suite "crates")
nightly-openapi: (_suite "openapi")
nightly-proxies: (_suite "proxies")
nightly-performance: (_suite "performance")
