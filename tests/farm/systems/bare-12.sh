# shellcheck shell=sh
# A new system, on which apt must install what our packages need.

standard bookworm 'openssh-server xterm curl'
download x2goserver x2goserver-extensions openssh-client libencode-locale-perl libnotify-bin
