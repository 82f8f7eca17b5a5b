name: Pull request

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:

permissions:
  contents: read

concurrency:
  group: check-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # Together, these jobs run all of `just check`, and the slow Rust tests and the rolling upgrade that it leaves to the nightly run.
  check:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: lint
            command: just workflows lint api-docs site
          - name: rust
            command: cargo test --workspace --locked && just test-full && cargo test --workspace --locked --test integration -- --ignored --test-threads=2
          - name: system
            command: just test -m 'ci and not heavy' --numprocesses=4 --dist=worksteal --timeout=600
          - name: upgrade
            command: just test --timeout=3000 tests/compat/test_upgrade.py::test_rolling_upgrade
          - name: clients
            command: cargo build --locked && just test-clients "$PWD/target/debug/atoll"
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # The tests need Debian, namespaces and mounts, and a /tmp that is not on overlayfs.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --volume /tmp
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade test builds the last release from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.name }}
          cache-directories: |
            ~/.cache/atoll-tests
            ~/.m2/repository
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - run: ${{ matrix.command }}
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: console-screenshots-${{ matrix.name }}
          if-no-files-found: ignore
          path: target/console-screenshots
