#!/bin/bash
# Acts in the desktop of a user, or looks at it: inside.sh USER ACTION
set -eu
if [ "$(id -u)" = 0 ]; then
    panel=$(pgrep -n -u "$1" -x "${PANEL:-mate-panel|xfce4-panel|workbench}")
    mapfile -d '' environment <"/proc/$panel/environ"
    exec setpriv --reuid "$1" --regid "$1" --init-groups env -i "${environment[@]}" timeout 200 bash "$0" "$@"
fi
cd

saver=mate-screensaver-command
if pgrep -u "$1" xfce4-screensav >&2; then saver=xfce4-screensaver-command; fi

visible() { xdotool search --onlyvisible "$@"; }

has_desktop() { [ -z "${WORKBENCH-}" ]; }

is_menu_open() {
    for window in $(visible --class mousepad); do xprop -id "$window" _NET_WM_WINDOW_TYPE; done | grep -q MENU
}

case $2 in
session)
    if has_desktop; then
        $saver --query | grep 'is inactive' >&2
        visible --class panel >&2
        xdotool get_num_desktops >&2
    else
        visible --name '^clock$' >&2
    fi
    echo "$X2GO_SESSION"
    ;;
publish)
    IFS='|' read -r _ session display _ < <(x2golistsessions)
    X2GO_SESSION=$session DISPLAY=:$display setsid --fork workbench &>/dev/null
    ;;
open-terminal)
    # shellcheck disable=SC2016
    setsid --fork xterm -geometry 30x10+560+80 -e bash -c 'while sleep 0.2; do echo $((++n)); echo >>lines; done' &>/dev/null
    ;;
terminal) visible --class xterm ;;
open-editor) setsid --fork mousepad &>/dev/null ;;
arrange) visible --name ' - Mousepad' windowsize 500 400 windowmove 20 60 windowactivate getwindowgeometry ;;
lock | activate) $saver "--$2" ;;
grab) setsid --fork python3 /lab/grab.py 2>&1 | head -n 1 ;;
animation)
    (exec -a test-screensaver bash -c "python3 /lab/grab.py .x2go/C-$X2GO_SESSION/state; :" &) 2>&1 | head -n 1
    ;;
logout) setsid --fork mate-session-save --force-logout &>/dev/null ;;
saver) $saver --query ;;
screen)
    if visible --class 'screensaver-dialog' >&2; then
        echo prompt
    elif has_desktop && $saver --query | grep -q 'is active'; then
        echo saver
    elif is_menu_open; then
        echo menu
    else
        echo windows
    fi
    ;;
focus) xdotool getwindowfocus getwindowname ;;
top) xwininfo -root -children | grep -oP '"\K(bash|clock|[^"]* - Mousepad)(?=":)' | head -n 1 ;;
editor) python3 /lab/editor.py ;;
lines) wc -l <lines ;;
size) xwininfo -root | grep -oP 'geometry \K\d+x\d+' ;;
state) cat ".x2go/C-$X2GO_SESSION/state" ;;
suspend) x2gosuspend-session "$X2GO_SESSION" ;;
esac
