name: Prepare the tests
description: Installs what cargo xtask test needs in the Rust image, and restores the compiled dependencies.

runs:
  using: composite
  steps:
    - shell: sh
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        rustup component add clippy rustfmt
        # Incremental data would fill the runner's disk.
        echo CARGO_INCREMENTAL=0 >>"$GITHUB_ENV"
    # It keeps the dependencies and the installed programs, but neither our crates nor the test systems.
    - uses: Swatinem/rust-cache@v2
      with:
        shared-key: tests
    - shell: sh
      run: cargo install --locked cargo-nextest@0.9.143
