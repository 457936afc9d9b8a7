#!/bin/bash
# A desktop that prints what it sees whenever it is asked. The names of its user, session and connection are left out.

look() {
    env | sed -E 's/^(DBUS_SESSION_BUS_ADDRESS|DISPLAY|SHLVL|SSH_(AGENT_PID|AUTH_SOCK|CLIENT|CONNECTION)|X2GO_AGENT_PID|XDG_SESSION_ID)=.*/\1/
        s/sound-[0-9a-f]{16}/sound/; s/screen\.[0-9]+/screen/'
    echo "umask $(umask), nice $(nice), groups $(id -Gn), folder $(pwd -P)"
    tr -s ' ' </proc/self/limits
    echo "locale $(locale charmap) $(date -d 2020-03-01 +%B)"
    echo "tmp $(findmnt -no FSROOT,VFS-OPTIONS -T /tmp | tail -n 1)"
    [ -e /proc/1 ] || echo "other processes are hidden"
    [ -d "${XDG_RUNTIME_DIR-}" ] && echo "the runtime folder exists"
    xdpyinfo >/dev/null && echo "programs can open the display"
    echo "clipboard [$(timeout 9 xclip -o -selection clipboard 2>/dev/null)]"
}

xterm -e sleep infinity &
while read -r order <"/srv/probe/$UID/ask" && [ "$order" != exit ]; do
    seen=$(look 2>&1)
    seen=${seen//"$X2GO_SESSION"/SESSION}
    seen=${seen//"$USER"/USER}
    echo "${seen//\/$UID//UID}" >"/srv/probe/$UID/answer"
done
