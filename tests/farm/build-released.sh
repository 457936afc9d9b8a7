# shellcheck shell=sh
# Builds the last released version, unless an earlier run has done so: build-released.sh FOLDER
#
# FOLDER/COMMIT/dev gets its programs and Debian packages. This runs in the tests' Debian 12, see enter-system.sh.

commit=$(cat tests/farm/released.txt)
source=$1/$commit/source result=$1/$commit/dev
[ ! -e "$result" ] || exit 0
mkdir -p "$source"
git archive --output "$source.tar" "$commit"
cd "$source" || exit
# Most dependencies are the same as in this version. Our own crates are compiled again, because their files are newer.
programs=target/debug
mkdir -p "$programs"
cp --archive "$1/../debug/build" "$programs"
tar --extract --touch --file "$source.tar"
export CARGO_TARGET_DIR=target CARGO_INCREMENTAL=0 X2GOBROKER_COMMIT="$commit"
cargo build --quiet --locked --workspace --bins
# To download noVNC, curl trusts the same CAs as cargo.
[ -z "$CARGO_HTTP_CAINFO" ] || export CURL_CA_BUNDLE="$CARGO_HTTP_CAINFO"
"$programs/xtask" package --programs "$programs"
cp "$programs"/x2go* target/package
mv target/package "$result"
rm -rf "$source" "$source.tar"
