name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: just advisories

  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    container: rust:1.95-bookworm
    outputs:
      suites: ${{ steps.list.outputs.suites }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      - id: list
        run: echo "suites=$(just suites | jq -Rnc '[inputs]')" >>"$GITHUB_OUTPUT"

  suite:
    name: ${{ matrix.suite }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON(needs.list.outputs.suites) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    # The tests need Debian, namespaces and mounts, and a /tmp that is not on overlayfs.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init --volume /tmp
    env:
      SUITE: ${{ matrix.suite }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
      # With cgroup v2, a group can pass its controllers on only if it has no processes. Nested containers need them for their limits.
      - name: Delegate cgroup controllers
        if: matrix.suite == 'compose' || matrix.suite == 'pods' || matrix.suite == 'dockerfile'
        shell: bash
        run: |
          cd /sys/fs/cgroup
          mkdir -p job
          mapfile -t pids <cgroup.procs
          for pid in "${pids[@]}"; do echo "$pid" >job/cgroup.procs || true; done
          echo "+cpu +memory +pids" >cgroup.subtree_control
      - run: just "nightly-$SUITE"
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.suite }}
          if-no-files-found: ignore
          path: |
            target/console-screenshots
            target/fuzz/findings
