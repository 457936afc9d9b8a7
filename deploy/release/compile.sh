# Compiles programs for x86_64 or aarch64: compile.sh CPU NAME...
# Runs in the system of create-system.sh.

target=$1-unknown-linux-gnu
shift
for cpu in x86_64 aarch64; do
    tools=$cpu-conda-linux-gnu
    export "CC_${cpu}_unknown_linux_gnu=$tools-gcc" "AR_${cpu}_unknown_linux_gnu=$tools-ar"
    export "CARGO_TARGET_$(echo $cpu | tr a-z A-Z)_UNKNOWN_LINUX_GNU_LINKER=$tools-gcc"
done
# Any fixed time, instead of that of the commit. Cargo compiles all C libraries again when it changes.
export SOURCE_DATE_EPOCH=1798674396
cd /build/source
packaged=$(printf ' --bin=%s' "$@")
exec cargo build --frozen --release --workspace --exclude tests --exclude fuzz --exclude xtask $packaged \
    --target "$target" --target-dir /build/target \
    --config 'source.crates-io.replace-with = "vendor"' --config 'source.vendor.directory = "/build/vendor"'
