# shellcheck shell=sh
# Runs a test, unless it has passed before: once.sh RECORD TEST-PROGRAM [ARGUMENT...]
#
# A test that passes is added to the file RECORD.

record=$1 program=$2
shift 2
case " $* " in
*" --list "*) exec "$program" "$@" ;;
esac

# The name of the program ends with a hash. Crates can have programs and tests with the same names.
name=${program##*/}
test="${CARGO_PKG_NAME-} ${name%-*} $* ${X2GOBROKER_SWAP_SYSTEMS+swapped} ${X2GOBROKER_FULL_SOAK+full} ${X2GOBROKER_BIN_DIR-}"
if grep --quiet --line-regexp --fixed-strings -- "$test" "$record"; then exit; fi
"$program" "$@"
echo "$test" >>"$record"
