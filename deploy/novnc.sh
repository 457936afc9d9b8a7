# shellcheck shell=sh
# Fetches the noVNC that the broker's package includes, unless FOLDER has it already: novnc.sh FOLDER

version=1.7.0
checksum=32689f18d6abe96bc6530828a6bd0b9ae33bda07c083a6575ed255b5a8f2e903
folder=$1
if [ "$(cat "$folder/VERSION" 2>&1)" = "$version" ]; then exit; fi

registry=$(npm config get registry 2>/dev/null) || registry=https://registry.npmjs.org
url=${registry%/}/@novnc/novnc/-/novnc-$version.tgz
new=$folder.new
rm -rf "$folder" "$new"
mkdir -p "$new"
if command -v curl >/dev/null; then
    curl --fail --silent --show-error --location --max-time 300 --output "$new/novnc.tgz" "$url"
else
    wget --quiet --timeout=60 --tries=3 --output-document="$new/novnc.tgz" "$url"
fi
echo "$checksum  $new/novnc.tgz" | sha256sum --check --quiet
tar --extract --file="$new/novnc.tgz" --directory="$new" --strip-components=1 --no-same-owner \
    package/core package/vendor package/AUTHORS package/LICENSE.txt package/docs/LICENSE.MPL-2.0 \
    package/docs/LICENSE.BSD-2-Clause package/docs/LICENSE.BSD-3-Clause
rm "$new/novnc.tgz"
echo "$version" >"$new/VERSION"
chmod -R u=rwX,go=rX "$new"
mv "$new" "$folder"
