# shellcheck shell=sh
# For x2gobroker 0.0.4.3. Its agent lists no sessions without sudo, but does not depend on it.

standard bookworm "$(cat ./server.txt) openssl sudo python3-paramiko python3-setuptools" --aptopt='APT::Install-Recommends "false"'
download x2gobroker-daemon x2gobroker-authservice x2gobroker-agent x2gobroker-ssh x2gobroker-loadchecker x2gobroker-wsgi
