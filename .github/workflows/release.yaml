# Builds the artefacts of a tag and attaches them to the run. It publishes nothing.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  package:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check that the tag names the version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: apt-get update && apt-get install --yes --no-install-recommends rpm ca-certificates tzdata
      # The runner's user owns the checkout, and packaging asks git for the time of the commit.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: cargo xtask package
      - uses: actions/upload-artifact@v7
        with:
          name: undercroft-${{ github.ref_name }}-${{ runner.arch }}
          path: target/package
          if-no-files-found: error
