# shellcheck shell=sh
# Checks that the programs compile with an older Rust from conda-forge: oldest-rust.sh VERSION FOLDER

version=$1 folder=$2
toolchain=$folder/toolchain
if [ ! -e "$toolchain" ]; then
    rm -rf "$toolchain.new"
    # The C compiler is that of this machine.
    MAMBA_ROOT_PREFIX=$folder/mamba micromamba create --quiet --yes --channel conda-forge --override-channels --no-deps \
        --prefix "$toolchain.new" --relocate-prefix "$toolchain" "rust=$version" "rust-std-x86_64-unknown-linux-gnu=$version"
    rm -rf "$folder/mamba"
    mv "$toolchain.new" "$toolchain"
fi
export RUSTC="$toolchain/bin/rustc" CARGO_INCREMENTAL=0
"$RUSTC" --version
"$toolchain/bin/cargo" check --locked --workspace --bins --target-dir "$folder/target"
