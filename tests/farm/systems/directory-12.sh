# shellcheck shell=sh
# A Samba domain controller, SSSD for its members, and keepalived.

standard bookworm "$(cat ./server.txt) tigervnc-standalone-server nxproxy pulseaudio pulseaudio-utils nftables libpam-systemd
    samba samba-ad-provision samba-dsdb-modules samba-vfs-modules winbind sssd-ad libnss-sss libpam-sss adcli keepalived"
