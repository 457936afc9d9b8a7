name: Scheduled checks

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long-tests:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          # The released version is built from the history.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
      - run: X2GOBROKER_FULL_SOAK=1 cargo xtask test --farm --all

  debian-testing:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/prepare
      - run: cargo xtask test --farm debian_testing

  release-build:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: cargo test --release -p tests --test robust compromised_server
      - run: cargo test --release -p tests --test sim -- --ignored
      - run: X2GOBROKER_SEEDS=3000 cargo test --release -p tests --test faults

  fuzzing:
    runs-on: ubuntu-latest
    timeout-minutes: 240
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: cargo install --locked cargo-fuzz
      # Only sanitizers need a nightly compiler.
      - working-directory: tests/fuzz
        run: |
          status=0
          for file in fuzz_targets/*.rs; do
            cargo fuzz run --sanitizer none --fuzz-dir . --features libfuzzer "$(basename "$file" .rs)" -- -max_total_time=300 || status=1
          done
          exit $status
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: fuzzing-inputs
          path: tests/fuzz/artifacts

  advisories:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: cargo install --locked cargo-deny@0.19.0
      - run: cargo deny --locked --workspace check --config deploy/release/deny.toml advisories
