# shellcheck shell=sh
# Defaults for X2Go desktops, whichever client starts them. /etc/x2go/Xsession reads this file through /etc/profile.
if [ -n "${X2GO_SESSION-}" ] && [ -x /usr/lib/x2gobroker/x2gobroker-screen ]; then
    # Programs for PipeWire and ALSA must find the sound server that browsers hear.
    if [ -n "${PULSE_CLIENTCONFIG-}" ] && [ -z "${PIPEWIRE_REMOTE-}" ] && [ -x /usr/bin/pipewire ]; then
        PIPEWIRE_REMOTE=$(/usr/lib/x2gobroker/x2gobroker-screen --pipewire-remote "$X2GO_SESSION")
        if [ -n "$PIPEWIRE_REMOTE" ]; then
            export PIPEWIRE_REMOTE
            dbus-update-activation-environment PIPEWIRE_REMOTE 2>/dev/null || :
        fi
    fi
    # This folder turns off XFCE's compositor. It comes last, so the settings of the site and the user take precedence.
    case ${XDG_CONFIG_DIRS-} in
    */usr/share/x2gobroker/xdg*) ;;
    *)
        if [ -x /usr/bin/xfwm4 ]; then
            export XDG_CONFIG_DIRS="${XDG_CONFIG_DIRS:-/etc/xdg}:/usr/share/x2gobroker/xdg"
            dbus-update-activation-environment XDG_CONFIG_DIRS 2>/dev/null || :
        fi
        ;;
    esac
fi

# X2Go Client runs each command in a login shell of its own.
# shellcheck disable=SC3028 # Other shells than bash leave it unset.
case ${BASH_EXECUTION_STRING-} in
'echo "X2GODATABEGIN:'*)
    # shellcheck source=/dev/null
    [ ! -r /usr/lib/x2gobroker/client-commands ] || . /usr/lib/x2gobroker/client-commands
    ;;
esac
