# Turns the packages in a folder into signed repositories for apt and dnf: repository.sh FOLDER URL
#
# Standard input has the passphrase of the key in its first line, which can be empty, and then the secret OpenPGP key.

here=$(realpath "$(dirname "$0")")
cd "$1"
url=$2

GNUPGHOME=$(mktemp --directory)
export GNUPGHOME
trap 'gpgconf --kill all; rm -rf "$GNUPGHOME"' EXIT
IFS= read -r passphrase
printf '%s\n' "$passphrase" >"$GNUPGHOME/passphrase"
printf '%s\n' batch quiet 'digest-algo SHA256' 'pinentry-mode loopback' "passphrase-file $GNUPGHOME/passphrase" \
    >"$GNUPGHOME/gpg.conf"
gpg --import
keys=$(gpg --with-colons --list-secret-keys)
field() { echo "$keys" | awk -F: "/^($1):/ { print \$$2 }"; }
# gpg prefers a subkey for signatures, so the rule applies to each one that can sign.
unfit=$(echo "$keys" | awk -F: '($1 == "sec" || $1 == "ssb" && $12 ~ /s/) && ($4 != 1 || $3 < 2048)')
if [ "$(field sec 4)" != 1 ] || [ -n "$unfit" ]; then
    echo 'the file must contain one secret key. It and its signing subkeys must be RSA keys of at least 2048 bits:' \
        'Enterprise Linux 8 verifies no other kind' >&2
    exit 1
fi
# 2 is the number of SHA-1.
if gpg --with-colons --list-sigs | awk -F: '$1 == "sig" && $16 == 2' | grep -q .; then
    echo 'the key has signatures with SHA-1, which apt and Enterprise Linux 9 refuse; use a newer key' >&2
    exit 1
fi
gpg --armor --export >x2gobroker.asc

# Signatures contain their time. That is the time of the commit, unless the key is younger.
time=$({ field 'sec|ssb' 6; field uid 6; echo "${SOURCE_DATE_EPOCH:-$(date +%s)}"; } | sort -n | tail -n 1)
echo "faked-system-time $time!" >>"$GNUPGHOME/gpg.conf"
# gpg warns of the faked time with each signature.
quietly() { "$@" >"$GNUPGHOME/log" 2>&1 || { cat "$GNUPGHOME/log" >&2; exit 1; }; }
has() { [ -e "$1" ]; }

if has ./*.deb; then
    mkdir apt
    mv ./*.deb apt
    cd apt
    apt-ftparchive packages . >"$GNUPGHOME/Packages"
    apt-sortpkgs "$GNUPGHOME/Packages" >Packages
    release=$(apt-ftparchive -o APT::FTPArchive::Release::Origin=x2gobroker \
        -o APT::FTPArchive::Release::Date="$(date --utc --rfc-email --date="@$time")" release .)
    echo "$release" >Release
    quietly gpg --clearsign --output InRelease Release
    cd ..
fi

if has ./*.rpm; then
    mkdir rpm
    mv ./*.rpm rpm
    cd rpm
    quietly rpmsign --addsign --define "__gpg $(command -v gpg)" --define "_gpg_name $(field sec 5)" ./*.rpm
    touch --date="@$time" ./*.rpm
    createrepo_c --quiet --no-database --general-compress-type gz --revision "$time" --set-timestamp-to-revision .
    quietly gpg --armor --detach-sign repodata/repomd.xml
    cd ..
fi

sed -e "s|@URL@|$url|" -e '/^@KEY@$/{r x2gobroker.asc' -e 'd}' "$here/install.sh.in" >install.sh
sums=$(find . -type f -printf '%P\n' | LC_ALL=C sort | xargs sha256sum)
echo "$sums" >SHA256SUMS
quietly gpg --armor --detach-sign SHA256SUMS
chmod -R a+rX .
