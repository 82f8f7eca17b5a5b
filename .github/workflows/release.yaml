name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  REGISTRY: ghcr.io/${{ github.repository_owner }}
  SOURCE_URL: ${{ github.server_url }}/${{ github.repository }}

jobs:
  verify:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - run: .ci/release verify "$GITHUB_REF_NAME"

  check:
    needs: verify
    uses: ./.github/workflows/pr.yaml

  packages:
    needs: check
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    # The build for arm64 has never run, so the release goes out without it if it fails.
    continue-on-error: ${{ endsWith(matrix.runner, '-arm') }}
    runs-on: ${{ matrix.runner }}
    # The oldest supported Debian determines the required glibc.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/setup
      - run: rustup component add llvm-tools
      - run: .ci/release profile
      - run: .ci/release packages
      - uses: actions/upload-artifact@v6
        with:
          name: release-${{ matrix.runner }}
          overwrite: true
          path: target/packages

  clients-chart-site:
    needs: check
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/setup
      - run: .ci/release clients
      - run: .ci/release crates
      - run: for registry in crates pypi npm maven; do .ci/release upload "$registry" --dry-run; done
      - run: .ci/release chart "$REGISTRY"
      - run: just site
      - uses: actions/upload-artifact@v6
        with:
          name: release-clients-chart
          overwrite: true
          path: target/packages
      - uses: actions/upload-pages-artifact@v4
        with:
          path: target/site
          # A failed job can be repeated for 30 days.
          retention-days: 30

  image:
    needs: check
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    # The build for arm64 has never run, so the release goes out without it if it fails.
    continue-on-error: ${{ endsWith(matrix.runner, '-arm') }}
    runs-on: ${{ matrix.runner }}
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v5
      - run: rustup default 1.100
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - run: rustup component add llvm-tools
      - run: .ci/release profile
      - run: .ci/release image "$REGISTRY"

  publish:
    needs: [packages, clients-chart-site, image]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with:
          pattern: release-*
          merge-multiple: true
          path: target/packages
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - run: .ci/release publish "$REGISTRY"
        env:
          GH_TOKEN: ${{ github.token }}

  # One job for each registry, so that a failed upload can be repeated alone.
  upload:
    needs: publish
    strategy:
      fail-fast: false
      matrix:
        include:
          - { registry: crates, secret: CRATES_TOKEN }
          - { registry: pypi, secret: PYPI_TOKEN }
          - { registry: maven, secret: MAVEN_TOKEN }
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with:
          name: release-clients-chart
          path: target/packages
      - if: matrix.registry == 'crates'
        run: rustup default 1.100
      - if: matrix.registry == 'maven'
        uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
          server-id: central
          server-username: MAVEN_USERNAME
          server-password: TOKEN
      - run: |
          if [[ -z "$TOKEN" ]]; then
            echo "::warning::Nothing was uploaded to ${{ matrix.registry }}, because the secret ${{ matrix.secret }} is not set."
          else
            CARGO_REGISTRY_TOKEN="$TOKEN" TWINE_PASSWORD="$TOKEN" .ci/release upload ${{ matrix.registry }}
          fi
        env:
          TOKEN: ${{ secrets[matrix.secret] }}
          MAVEN_USERNAME: ${{ matrix.registry == 'maven' && secrets.MAVEN_USERNAME || '' }}
          MAVEN_GPG_KEY: ${{ matrix.registry == 'maven' && secrets.MAVEN_GPG_KEY || '' }}
          MAVEN_GPG_PASSPHRASE: ${{ matrix.registry == 'maven' && secrets.MAVEN_GPG_PASSPHRASE || '' }}

  # npm trusts this workflow's identity instead of a token.
  npm:
    needs: publish
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      id-token: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with:
          name: release-clients-chart
          path: target/packages
      - uses: actions/setup-node@v5
        with:
          node-version: "26"
          registry-url: https://registry.npmjs.org
      - run: .ci/release upload npm

  go:
    needs: publish
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
      - run: .ci/release upload go

  site:
    needs: publish
    runs-on: ubuntu-24.04
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@v4
