# shellcheck shell=sh
# Copies a toolchain of rustup to /opt/rust in the system of create-system.sh: copy-rust.sh SYSTEM VERSION CPU...

copy=$1/opt/rust version=$2
shift 2
targets=$(printf '%s-unknown-linux-gnu,' "$@")
missing() {
    echo "$1 is missing; run: rustup toolchain install $version --profile minimal --target ${targets%,}" >&2
    exit 1
}

toolchain=$(RUSTUP_AUTO_INSTALL=0 rustup run "$version" rustc --print sysroot) || missing "Rust $version"
rm -rf "$copy"
mkdir "$copy"
cd "$toolchain" || exit
# No other components: with rust-src, the programs would contain other paths.
cp --archive --parents bin/cargo bin/rustc lib/lib* "$copy"
for cpu in "$@"; do
    library=lib/rustlib/$cpu-unknown-linux-gnu
    [ -d "$library" ] || missing "Rust's standard library for $cpu"
    cp --archive --parents "$library" "$copy"
done
