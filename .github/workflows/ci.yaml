# All checks are in .ci/run. This file provides one machine for each outer group of tests.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  groups:
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - id: list
        run: echo "names=$(.ci/groups | jq --raw-input . | jq --slurp --compact-output .)" >> "$GITHUB_OUTPUT"

  ci:
    needs: groups
    strategy:
      fail-fast: false
      matrix:
        group: ${{ fromJSON(needs.groups.outputs.names) }}
    env:
      CI_GROUP: ${{ matrix.group }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: rust:1.100-bookworm
      # The tests mount loop devices and create network namespaces.
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: rustup component add clippy rustfmt
      # Keeps the compiled libraries, by compiler and lock file. It drops our own crates.
      - uses: Swatinem/rust-cache@v2
        with:
          cache-on-failure: true
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - uses: actions/cache@v6
        with:
          path: |
            .servers
            .venv
            node_modules
          key: tools-bookworm-${{ matrix.group }}-${{ hashFiles('crates/testing/xtask/src/setup/*.rs', 'crates/testing/conformance/requirements.txt', 'package-lock.json') }}
      - run: .ci/run
