name: Prepare the tests
description: Installs what cargo xtask test needs in the Rust image, and restores its cache.

inputs:
  cache:
    description: The name of the cache. Jobs that build different things need different names.
    default: ${{ github.job }}

runs:
  using: composite
  steps:
    - shell: sh
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        rustup component add clippy rustfmt
        # Incremental data would fill the runner's disk.
        echo CARGO_INCREMENTAL=0 >>"$GITHUB_ENV"
        apt-get --quiet update
        apt-get --quiet install --yes --no-install-recommends zstd
        echo X2GOBROKER_CACHE=/var/cache/x2gobroker-tests >>"$GITHUB_ENV"
        echo "WEEK=$(date +%G-%V)" >>"$GITHUB_ENV"
    - uses: actions/setup-node@v4
      with:
        node-version: 26
    # GitHub never replaces a stored cache, so the key changes whenever an entry does.
    - uses: actions/cache@v4
      with:
        path: /var/cache/x2gobroker-tests
        key: ${{ inputs.cache }}-${{ env.WEEK }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'tests/farm/*.sh', 'tests/farm/systems/*', '.github/workflows/*') }}
        restore-keys: ${{ inputs.cache }}-${{ env.WEEK }}-
    # Only for the downloaded crates and the installed programs.
    - uses: Swatinem/rust-cache@v2
      with:
        shared-key: tests
        cache-targets: false
    - shell: sh
      run: cargo install --locked cargo-nextest@0.9.143
