# Installs xpra 6 in the folder $1, unless it exists. Debian has no package of it.
# Farm tests find the folder in /opt/tools, where their hosts have it.

if [ -e "$1" ]; then exit; fi
if ! command -v micromamba >/dev/null; then
    echo 'SKIPPED: tests with xpra 6, because micromamba is missing'
    exit
fi
rm -rf "$1.new" "$1.packages"
export MAMBA_ROOT_PREFIX="$1.packages"
micromamba create --quiet --yes --prefix "$1.new" \
    --relocate-prefix "/opt/tools/$(basename "$1")" --channel conda-forge 'xpra=6.*'
rm -rf "$1.packages"
mv "$1.new" "$1"
