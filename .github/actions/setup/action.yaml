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
        apt-get install -y -qq --no-install-recommends iproute2 jq procps
    - uses: actions/setup-node@v5
      with:
        node-version: "26"
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: "25"
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
        cache: false
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - shell: bash
      run: |
        micromamba create --quiet --yes --prefix /opt/just --override-channels --channel conda-forge just=1.48.1
        ln -s /opt/just/bin/just /usr/local/bin/just
        micromamba create --quiet --yes --prefix /opt/python --override-channels --channel conda-forge "python=$(cat .python-version)" pip
        echo /opt/python/bin >>"$GITHUB_PATH"
        curl --fail --silent --show-error https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/3.10.3/apache-maven-3.10.3-bin.tar.gz | tar -xz -C /opt
        echo /opt/apache-maven-3.10.3/bin >>"$GITHUB_PATH"
