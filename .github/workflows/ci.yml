name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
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
      - run: .ci/run
