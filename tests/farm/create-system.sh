# shellcheck shell=sh
# Creates the root folder $1 of a system for test hosts, unless it is up to date.
# The name of the folder selects a recipe in systems/, which runs there, and fills the folder $ROOT.

system=$1
cd "$(dirname "$0")/systems" || exit
recipe=./${system##*/}.sh
export ROOT="$system.new"

# bootstrap VARIANT RELEASE PACKAGES [OPTION...]
# In a namespace of its own, so that an interrupted run leaves no mounts behind.
bootstrap() {
    variant=$1 release=$2 packages=$(echo "$3" | xargs | tr ' ' ,)
    shift 3
    unshare --mount mmdebstrap --quiet --variant="$variant" --include="$packages" --skip=cleanup/apt/lists \
        --dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/help/*' "$@" "$release" "$ROOT"
}

# minimal RELEASE PACKAGES
# Tests turn on pam_krb5 and pam_tmpdir.
minimal() {
    bootstrap apt "$@" --aptopt='APT::Install-Recommends "false"' \
        --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/man/*' \
        --dpkgopt='path-exclude=/usr/share/pam-configs/krb5' --dpkgopt='path-exclude=/usr/share/pam-configs/tmpdir'
}

# standard RELEASE PACKAGES [OPTION...]
# With apt's defaults. Without the lists of packages, apt tries to download no recommended ones.
standard() {
    bootstrap important "$@" --dpkgopt='path-exclude=/usr/share/locale/*'
    find "$ROOT/var/lib/apt/lists" -type f -delete
}

# download PACKAGE...
# For tests that install these packages themselves.
download() {
    cp /etc/resolv.conf "$ROOT/etc"
    chroot "$ROOT" apt-get -qq update
    chroot "$ROOT" apt-get -qq install --download-only "$@"
}

# This script, the recipe, and the files that the recipe names as ./FILE.
state=$(grep -o '\./[a-z0-9-]*\.[a-z]*' "$recipe" | xargs cat ../create-system.sh "$recipe" | grep -v '^#' | cksum)
exec 9>"$system.lock"
flock 9
if [ "$state" = "$(cat "$system/recipe-checksum" 2>&1)" ]; then exit; fi
rm -rf --one-file-system "$system" "$ROOT"
# shellcheck source=/dev/null
. "$recipe"
# Test hosts can't reach Debian's mirrors, so apt must give up at once.
echo 'Acquire::Retries "0";' >"$ROOT/etc/apt/apt.conf.d/no-retries"
echo "$state" >"$ROOT/recipe-checksum"
mv "$ROOT" "$system"
