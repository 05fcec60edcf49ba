# All checks are in .ci/run. This file only provides the machine.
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
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: rust:1.95-bookworm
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
          key: tools-bookworm-${{ hashFiles('crates/testing/xtask/src/setup.rs', 'crates/testing/conformance/requirements.txt', 'package-lock.json') }}
      - run: .ci/run
