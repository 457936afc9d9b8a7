# Fails if lintian or rpmlint finds fault with the packages in the repository $1.
# Runs in the system of create-system.sh.

here=$(dirname "$0")
# The project has no mail address.
lintian --allow-root --fail-on error,warning --suppress-tags malformed-contact,bogus-mail-host-in-debian-changelog \
    "$1"/apt/*.deb
rpm --import "$1/x2gobroker.asc"
rpmlint --strict --config "$here/rpmlint.toml" "$1"/rpm/*.rpm
