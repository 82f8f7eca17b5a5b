# Development commands. `just --list` shows them.

set positional-arguments

# Runs everything that CI runs. Needs root.
check:
    .ci/run

# Checks formatting, lints, types and licences.
lint:
    cargo fmt --all --check
    cargo fmt --manifest-path tests/fuzz/Cargo.toml --check
    rustfmt --check --edition 2024 tests/examples/drivers/*.rs bench/cost/drivers/*.rs
    .ci/venv ruff check --quiet
    .ci/venv mypy
    npx --yes @biomejs/biome@2.6.13 lint request-router/assets tests
    .ci/venv cargo deny --log-level error --locked check licenses bans sources
    cargo clippy --workspace --all-targets --locked -- -D warnings
    cargo clippy --workspace --test integration --test simulation --locked -- -D warnings
    cargo clippy --manifest-path tests/fuzz/Cargo.toml --target-dir "${CARGO_TARGET_DIR:-target}" --no-default-features --locked -- -D warnings

# Builds the API docs, and fails on a warning.
api-docs:
    RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked

nextest := "CASES_FACTOR=1 .ci/tool cargo-nextest nextest run --config-file .ci/nextest.toml --workspace --locked"

# Runs the full tier: the Rust tests that `cargo test --workspace` leaves out. OPTIONS go to cargo-nextest.
test-full *OPTIONS:
    {{nextest}} --run-ignored=only "$@"
    {{nextest}} --profile=long --lib --test it --test integration --test simulation "$@"

# Runs system tests with pytest, for example `just test -m ci`. Most need root. See tests/README.md.
test +ARGS:
    @.ci/venv pytest "$@"

# Tests the examples of the manual and the clients' READMEs by what their text claims. OPTIONS go to pytest.
test-examples *OPTIONS:
    .ci/venv pytest -m examples --numprocesses=3 --dist=loadgroup --timeout=600 "$@"

# Tests the Python, JavaScript, Go and Java clients and the examples against BINARY.
[parallel]
test-clients BINARY: (_check BINARY "clients/python" "examples/shop" "examples/generated-clients") (_check BINARY "clients/javascript" "clients/go" "clients/java")

_check $ATOLL_BINARY +FOLDERS:
    shift; for folder; do "$folder/check" || exit; done

# Runs formatting, lints and unit tests for the crates changed since COMMIT.
quick *COMMIT:
    .ci/quick "$@"

# The first seed of the simulations: a new one for each run. The commands print it.
sim_base := env("ATOLL_SIM_BASE", choose("9", "123456789"))

# Runs the simulations with new seeds for SECONDS.
sim SECONDS="600":
    ATOLL_SIM_BASE={{sim_base}} ATOLL_SIM_SECONDS={{SECONDS}} cargo test --workspace --locked --test simulation -- --ignored --nocapture

# Fuzzes the given parsers, or all of them, for SECONDS of CPU time each.
fuzz SECONDS="600" *TARGETS: (test "--verbose" "--capture=no" "-m" "fuzz" "--set" "seconds=" + SECONDS "-k" replace(TARGETS, " ", " or "))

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

# Runs the nightly suites that have no result for this commit, or the given ones. `--help` lists them. Needs root.
nightly *SUITES:
    @exec python3 -m tests.nightly nightly "$@"

# Runs the heaviest suites in the same way, before a release. Takes hours.
release-check *SUITES:
    @exec python3 -m tests.nightly release-check "$@"
