# shellcheck shell=sh
# Packages the programs under test, unless nothing has changed: build-repository.sh PROGRAMS FOLDER URL
#
# FOLDER gets a repository that is signed with a new key. Tests that run at the same time share it.

programs=$1 repository=$2
exec 9>"$repository.lock"
flock 9
state=$(find "$(dirname "$0")/../../deploy" "$programs"/x2go* -type f ! -name '*.d' -printf '%p %T@\n' | cksum)
if [ -d "$repository" ] && [ "$state" = "$(cat "$repository.state")" ]; then exit; fi

GNUPGHOME=$(mktemp -d)
export GNUPGHOME
trap 'gpgconf --kill all; rm -rf "$GNUPGHOME"' EXIT
cd "$GNUPGHOME" || exit
echo 'two words' >passphrase
gpg() { command gpg --batch --pinentry-mode loopback --passphrase-file passphrase "$@"; }
gpg --quick-generate-key 'Test repository' rsa3072 sign never
gpg --armor --export-secret-keys >key
"$programs/xtask" package --programs "$programs" --url "$3" --key=key --passphrase-file=passphrase
rm -rf "$repository"
mv "${programs%/*}/package" "$repository"
echo "$state" >"$repository.state"
