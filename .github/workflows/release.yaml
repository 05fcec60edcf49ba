# Builds the artefacts of a tag, runs the container guide with them on a Docker engine, and then publishes them.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

concurrency: release-${{ github.ref }}

jobs:
  package:
    strategy:
      matrix:
        include: &processors
          - {processor: amd64, runner: ubuntu-24.04}
          - {processor: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: packaging/publish.sh check "$GITHUB_REF_NAME"
      - run: apt-get update && apt-get install --yes --no-install-recommends rpm ca-certificates tzdata
      # The runner's user owns the checkout, and packaging asks git for the time of the commit.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: cargo xtask package
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.processor }}
          path: target/package
          if-no-files-found: error
          overwrite: true

  guide:
    needs: package
    strategy:
      matrix:
        include: *processors
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: ${{ matrix.processor }}
          path: target/package
      - name: Load both images, and start each
        run: |
          for archive in target/package/*.docker.tar; do docker load --input "$archive"; done
          docker run --rm --pull never "undercroft:${GITHUB_REF_NAME#v}" --version
          docker run --rm --pull never "undercroft:${GITHUB_REF_NAME#v}-compat" --version
      - name: Install the clients
        run: |
          python3 -m venv .venv
          .venv/bin/pip install --constraint crates/testing/conformance/requirements.txt boto3 PyYAML
      - name: Follow docs/start/containers.md
        env:
          PYTHONPATH: crates/testing/conformance/clients
        run: UNDERCROFT_IMAGE="undercroft:${GITHUB_REF_NAME#v}" .venv/bin/python -m suites.deploy.container_guide --engine docker

  # Only this job may write. It compiles nothing, so no library's build script sees its token.
  publish:
    needs: guide
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          path: target/package
      # skopeo and helm read Docker's credentials.
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
      - run: packaging/publish.sh publish "$GITHUB_REF_NAME" target/package "ghcr.io/$GH_REPO" "$GITHUB_SERVER_URL/$GH_REPO"
