#!/bin/bash
# Cargo's runner that measures a test: measure.sh RECORD COMMAND...
#
# Appends a line to RECORD: the elapsed and the CPU time in milliseconds, and the name of the test.

record=$1
shift
arguments=" $* "
[[ $arguments != *" --list "* ]] || exec "$@"
# Without nextest, a whole test program is measured.
[[ $arguments =~ --exact\ ([^ ]+) || $arguments =~ /out/([^ ]+) ]]
name="${CARGO_PKG_NAME-} ${BASH_REMATCH[1]}${X2GOBROKER_SWAP_SYSTEMS+ swapped}"

# Nobody waits for the services of a test host, so only a control group has their CPU time. In its namespace, the groups
# of booted hosts are created below it.
group=
if [[ $arguments == *" --ignored "* ]] && hierarchy=$(findmnt --first-only -n -t cgroup2 -o TARGET); then
    group=$(mktemp --quiet -d "$hierarchy$(sed -n 's/^0:://p' /proc/self/cgroup)/x2gobroker-test.XXXXXX")
fi
run() {
    [ -n "$group" ] || exec "$@"
    chmod 755 "$group"
    echo 0 >"$group/cgroup.procs"
    exec unshare --cgroup "$@"
}

# A signal reaches the test, too. This script goes on, to remove the group.
trap : INT TERM
TIMEFORMAT='%3R %3U %3S'
exec 3>&1 4>&2
times=$({ time { (run "$@" >&3 2>&4 3>&- 4>&-); }; } 2>&1)
status=$?
times=${times##*$'\n'}
read -r elapsed user system <<<"${times//[.,]/}"
cpu=$((10#0$user + 10#0$system))
if [ -n "$group" ]; then
    cpu=$(($(sed -n 's/^usage_usec //p' "$group/cpu.stat") / 1000))
    find "$group" -depth -type d -exec rmdir {} + 2>/dev/null
fi
echo "$((10#0$elapsed)) $cpu $name" >>"$record"
exit $status
