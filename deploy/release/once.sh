# shellcheck shell=sh
# Runs a test, unless it has passed before: once.sh RECORD ACCEPTED TEST-PROGRAM [ARGUMENT...]
#
# A test that passes is added to the file RECORD. ACCEPTED is that file, or a folder with such files.

record=$1 accepted=$2 program=$3
shift 3
case " $* " in
*" --list "*) exec "$program" "$@" ;;
esac

# The name of the program ends with a hash. Crates can have programs and tests with the same names.
name=${program##*/}
test="${CARGO_PKG_NAME-} ${name%-*} $* ${X2GOBROKER_FARM_SYSTEM-}"
if grep --quiet --recursive --line-regexp --fixed-strings -- "$test" "$accepted"; then exit; fi
"$program" "$@"
echo "$test" >>"$record"
