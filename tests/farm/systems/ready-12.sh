# shellcheck shell=sh
# All that our packages need, PostgreSQL, and Python for Ansible.

standard bookworm "$(cat ./server.txt) tigervnc-standalone-server nxproxy openbox pulseaudio pulseaudio-utils
    nftables postgresql libdbd-pg-perl python3"
