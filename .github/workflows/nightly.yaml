name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      recipe:
        description: The suites to run
        type: choice
        options: [nightly, release-check]

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: just advisories

  suites:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # The tests need Debian, namespaces and mounts, and a /tmp that is not on overlayfs.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --volume /tmp
    env:
      RECIPE: ${{ inputs.recipe || 'nightly' }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
      # With cgroup v2, a group can pass its controllers on only if it has no processes. Nested containers need them for their limits.
      - name: Delegate cgroup controllers
        if: inputs.recipe == 'release-check'
        shell: bash
        run: |
          cd /sys/fs/cgroup
          mkdir -p job
          mapfile -t pids <cgroup.procs
          for pid in "${pids[@]}"; do echo "$pid" >job/cgroup.procs || true; done
          echo "+cpu +memory +pids" >cgroup.subtree_control
      - run: just "$RECIPE"
      - name: Report bugs that new seeds have found
        run: if grep 'found a bug' target/nightly/*/results.ndjson; then exit 1; fi
      - if: always()
        uses: actions/upload-artifact@v6
        with:
          name: results
          if-no-files-found: ignore
          path: |
            target/nightly
            target/console-screenshots
            target/fuzz/findings
