#!/bin/bash
# Cargo's runner that leaves out a test that has passed with the same inputs: once.sh RECORD RUN TEST-PROGRAM [ARGUMENT...]
#
# See deploy/src/test/passed.rs for the two folders.

record=$1 run=$2 program=${3##*/}
shift 2
# Only nextest starts one test at a time.
[[ " $* " =~ \ --exact\ ([^ ]+) ]] || exec "$@"
name=${BASH_REMATCH[1]} module=main
[[ $name != *::* ]] || module=${name%::*}
# The name of the program ends with a hash.
inputs=$run/${CARGO_PKG_NAME-}/${program%-*}/${module//:://}.rs
[ -f "$inputs" ] || exec "$@"

settings=$(env | grep -E '^(X2GOBROKER_|UPDATE_EXPECT|PROPTEST_|RUSTFLAGS|CARGO_PROFILE_)' | grep -v '^X2GOBROKER_CACHE=' | sort)
read -r checksum <"$inputs"
read -r key _ < <(echo "$checksum ${*:2} $settings" | sha256sum)
if [ -f "$record/$key" ]; then
    echo "$name" >>"$run/left-out"
    exit
fi
"$@" || exit

# After an edit during the run, the test may have used other inputs than those of the checksum.
while read -r file; do
    [[ -e $file && ! $file -nt $run/start ]] || exit 0
done < <(tail -n +2 "$inputs")
echo "$name" >"$record/$key"
