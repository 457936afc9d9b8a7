name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  # Together, the parts are what .ci/run does.
  test:
    strategy:
      fail-fast: false
      matrix:
        part: [lints, ordinary, farm-1, farm-2]
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # The tests need root, namespaces, and a C library no newer than Debian 12's.
    container:
      # A newer Rust brings new lints, which are errors here. Change scheduled.yml with it.
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          # Some checks read the history.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
        with:
          # The halves of the farm tests need the same systems.
          cache: ${{ startsWith(matrix.part, 'farm') && 'farm' || matrix.part }}
      - run: cargo xtask test --farm --part ${{ matrix.part }}
