#!/bin/bash
# Runs on a server what X2Go Client runs there, and shows the session on the display :9: x2go-client.sh start|resume
set -eu
remote() { SSH_CLIENT='192.0.2.1 1 22' bash -l -c "echo \"X2GODATABEGIN:1\"; $1; echo \"X2GODATAEND:1\";"; }

[ "$1" != start ] || remote 'x2gostartagent 800x600 adsl 16m-jpeg-9 unix-kde-depth_24 us auto 0 D desk both' >~/started
read -r _ display cookie agent session port sound _ < <(xargs <~/started)
[ "$1" = start ] || port=$(remote "x2goresume-session $session 800x600 adsl 16m-jpeg-9 us auto 0 both no" | sed -n s/^gr_port=//p)
DISPLAY=:9 nxproxy -S "nx/nx,connect=localhost,port=$port,cookie=$cookie,retry=30:$display" &
[ "$1" != start ] ||
    remote "setsid /usr/bin/x2goruncommand $display $agent $session $sound desk nosnd D 1> /dev/null 2>/dev/null & exit"
wait
