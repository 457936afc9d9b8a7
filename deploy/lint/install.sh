#!/bin/sh
# Installs the linters in the folder $1, unless it is up to date. $1/bin gets a script for each of them.
set -eu

here=$(cd "$(dirname "$0")" && pwd)
# The virtual environment works only with the Python that has created it.
recipe=$(cd "$here" && cat install.sh package-lock.json requirements.txt && python3 -VV)
if [ "$recipe" = "$(cat "$1/recipe" 2>&1)" ]; then exit; fi
rm -rf --one-file-system "$1"
mkdir -p "$1/bin"
cd "$1"

# Writes the script $1, which runs the command $2 with ROOT in place of this folder.
add_script() {
    # shellcheck disable=SC2016 # The script expands these.
    printf '#!/bin/sh\nROOT=${0%%/bin/*}\nexec %s "$@"\n' "$2" | sed 's/ROOT\//"$ROOT"\//g' >"bin/$1"
    chmod +x "bin/$1"
}

# With its own libraries, so that it runs on any distribution.
unshare --mount mmdebstrap --quiet --variant=extract --include='shellcheck=0.9.0-*' bookworm debian
libraries=$(uname -m)-linux-gnu
add_script shellcheck "ROOT/debian/lib/$libraries/ld-linux*.so.? \
--library-path ROOT/debian/lib/$libraries:ROOT/debian/usr/lib/$libraries ROOT/debian/usr/bin/shellcheck"

python3 -m venv python
python/bin/pip install --quiet --disable-pip-version-check --no-cache-dir --no-deps --only-binary=:all: \
    --requirement "$here/requirements.txt"
add_script ruff ROOT/python/bin/ruff
add_script mypy 'ROOT/python/bin/python -m mypy'

cp "$here/package.json" "$here/package-lock.json" .
npm ci --loglevel=error --cache=npm-cache --include=dev --ignore-scripts --no-audit --no-fund --no-update-notifier
rm -r npm-cache
add_script biome ROOT/node_modules/.bin/biome
add_script tsc ROOT/node_modules/.bin/tsc

printf '%s\n' "$recipe" >recipe
