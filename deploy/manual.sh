# shellcheck shell=sh
# Installs the manual below DIR, with the pictures and examples to which it links: manual.sh DIR
#
# The files keep their places in the source tree, so that the links work. SOURCES names that tree for a copy of deploy/.

target=$(realpath --canonicalize-missing "$1/usr/share/doc/x2gobroker-common")
cd "${SOURCES:-$(dirname "$0")/..}" || exit
for page in README.md CHANGELOG.md SECURITY.md CONTRIBUTING.md docs/*.md; do
    echo "$page"
    grep -o ']([^):#]*[)#]' "$page" | sed -n "s|^](\(..*\).\$|$(dirname "$page")/\1|p"
done | xargs realpath --relative-to=. | sort -u | xargs -I FILE find FILE -type f | while read -r file; do
    install -D --mode=0644 "$file" "$target/$file"
done
