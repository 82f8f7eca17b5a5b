name: Set up tools
description: Adds the toolchains that the project's commands expect to the rust:bookworm container.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        rustup component add clippy rustfmt
        apt-get update -qq
        apt-get install -y -qq --no-install-recommends default-jdk-headless iproute2 jq maven procps python3-pip python3-venv
    - uses: actions/setup-node@v5
      with:
        node-version: "20"
    - uses: actions/setup-go@v6
      with:
        go-version: "1.26"
        cache: false
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - shell: bash
      run: |
        micromamba create --quiet --yes --prefix /opt/just --override-channels --channel conda-forge just=1.48.1
        ln -s /opt/just/bin/just /usr/local/bin/just
