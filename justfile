# The entry points of this repository. `just --list` prints them.

# All that continuous integration checks. Needs root.
check:
    .ci/run

# A small change: formatting, lints and unit tests of the crates that it touches.
quick *COMMIT:
    .ci/quick {{COMMIT}}

# The protocol simulation over COUNT random seeds, and the checks of the simulation itself.
sim COUNT="2000":
    ATOLL_SIM_SEEDS={{COUNT}} cargo test --release --locked -p simulation -- --nocapture

# Fuzzers on the parsers: `just fuzz [SECONDS] [TARGET...]`. Each takes ten minutes of CPU time by default.
fuzz *ARGS:
    tests/fuzz/run {{ARGS}}

# Builds the documentation site in target/site, and checks its links.
site:
    site/build.py

# Lints the GitHub workflows.
workflows:
    .ci/tool actionlint

# Hosts in network namespaces that are cut, wiped, rotten, full and resized. Needs root.
chaos:
    tests/chaos/run

# Faults alone and in pairs against workloads of applications, and one table of what became of their writes. Needs root.
hostile *ARGS:
    tests/chaos/run --release "hostile.py {{ARGS}}"

# What earlier releases must find unchanged: their data, and a rolling upgrade and back. Needs root.
compat:
    tests/compat/run data
    tests/compat/run upgrade
    tests/compat/run names

# What a request costs: `just cost ATOLL --beside OTHER --peers etcd,cassandra,valkey`, or `just cost instructions|paper|tail|changes|redis|cold|hosts|buckets|large ATOLL`. Takes minutes.
cost *ARGS:
    tests/cost/run {{ARGS}}

# The web console in a real browser; writes screenshots.
console *ARGS:
    tests/console/run {{ARGS}}

# Real applications and a real Valkey beside the Redis listener.
sessions *ARGS:
    tests/sessions/run {{ARGS}}

# Bill of materials and licences of a release, for the image.
supply *DIR:
    docker/supply_chain.py {{DIR}}

# The Debian package and the tarball; `just package --bin FILE` packs a program with shared libraries.
package *ARGS:
    packaging/build {{ARGS}}

# What a cluster spends its time in, for the compiler of a release.
profile:
    docker/make-profile

# The Helm chart, without a cluster.
chart:
    tests/deploy/run chart

# Dashboards and alert rules on a real cluster under load.
monitoring:
    tests/deploy/run monitoring

# The image and three hosts of containers. Needs root; `just compose --bin DIR` takes static binaries.
compose *ARGS:
    tests/deploy/run compose {{ARGS}}

# The image from the sources, without a registry. Needs root.
dockerfile:
    tests/deploy/run dockerfile

# A three-host cluster on this machine.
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

nightly-properties:
    ATOLL_CASES=20 PROPTEST_CASES=5000 cargo test --release --locked --workspace

nightly-aged-sim:
    ATOLL_SIM_DAYS=1095 ATOLL_SIM_COUNTERS=250 cargo test --release --locked -p simulation aged_runs

nightly-fuzz:
    tests/fuzz/run 60

nightly-console:
    tests/console/run

nightly-sessions:
    tests/sessions/run all

nightly-chaos:
    tests/chaos/run

nightly-regions:
    tests/chaos/run "hostile.py copies" regions.py linking.py recovery.py recipes.py

nightly-backups:
    tests/backups/run --objects 1000000

nightly-aged:
    tests/chaos/run --release aged.py

nightly-scale:
    tests/chaos/run --release many.py "space.py 400 1000"

nightly-reliability:
    tests/deploy/run reliability

nightly-upgrade:
    tests/compat/run upgrade

nightly-key-index:
    tests/compat/run names

nightly-dockerfile:
    tests/deploy/run dockerfile

nightly-compose:
    tests/deploy/run compose

nightly-pods:
    tests/deploy/run pods

nightly-crates:
    tests/deploy/run crates

nightly-openapi:
    tests/deploy/run clients

nightly-generated-clients:
    cargo build --locked -p atoll-cli
    ATOLL_BINARY=target/debug/atoll examples/generated-clients/check

nightly-proxies:
    tests/deploy/run proxies

nightly-performance:
    tests/deploy/run performance
