# shellcheck shell=sh
# Undoes x2gobroker-agentd --tune-x2goserver. The packages embed this, because a purge can't run that program.
[ ! -e /etc/x2go/x2goagent.options ] ||
    sed -i --follow-symlinks '/# Added by x2gobroker-agentd --tune-x2goserver$/d' /etc/x2go/x2goagent.options
[ ! -e /etc/x2go/x2goserver.conf ] ||
    sed -i --follow-symlinks '/^# Raised by x2gobroker-agentd/{N;s/.*\n//;s/time=60$/time=10/}' /etc/x2go/x2goserver.conf
