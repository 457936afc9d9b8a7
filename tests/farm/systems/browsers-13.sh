# shellcheck shell=sh
# Firefox, WebKitGTK and MATE, with the web servers and the providers that they need.

standard trixie "$(cat ./server.txt) x2goserver-xsession tigervnc-standalone-server nxproxy pulseaudio pulseaudio-utils
    mate-desktop-environment-core libpam-systemd dbus-user-session fonts-dejavu-core librsvg2-common
    firefox-esr gir1.2-webkit2-4.1 gstreamer1.0-plugins-base python3-gi xvfb xauth xdotool xclip
    nginx-light openssl certbot pebble jq rclone nodejs"
npm install --silent --ignore-scripts --no-audit --no-fund --prefix="$ROOT/provider" oidc-provider@9.17.0
mv "$ROOT/provider/node_modules" "$ROOT"
