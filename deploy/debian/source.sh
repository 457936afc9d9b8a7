# shellcheck shell=sh
# Builds the Debian source package: source.sh ARCHIVE CRATES PROGRAMS FOLDER [BUILD]
#
# ARCHIVE is a tar file of the sources below one folder, and CRATES the result of `cargo vendor`. PROGRAMS has noVNC and the
# licences of the crates. FOLDER gets the package. BUILD is added to its version.

archive=$(realpath "$1") crates=$(realpath "$2") programs=$(realpath "$3") folder=$(realpath "$4") build=$5
work=$(mktemp --directory --tmpdir="$folder")
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/x2gobroker/programs"
cd "$work/x2gobroker" || exit
tar --extract --strip-components=1 --no-same-owner --file="$archive"
cp --recursive deploy/debian debian
cp --recursive "$crates" vendor
cp --recursive "$programs/novnc" "$programs/third-party-licences.txt" programs
sed -i "1s/)/${build:++$build})/" debian/changelog
cd "$work" || exit
dpkg-source --build x2gobroker
mv x2gobroker_* "$folder"
