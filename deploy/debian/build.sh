# Builds the Debian packages: build.sh CPU PROGRAMS FOLDER [BUILD]
#
# CPU is as `uname -m` prints it. FOLDER gets the packages of the programs in PROGRAMS. BUILD is added to their version.

deploy=$(realpath "$(dirname "$0")/..")
cpu=$1 programs=$(realpath "$2") folder=$(realpath "$3") build=$4
if [ "$cpu" != "$(uname -m)" ]; then
    eval "$(dpkg-architecture --host-type "$cpu-linux-gnu" --print-set 2>/dev/null)"
    export EMULATOR=qemu-$cpu
fi

source=$folder/x2gobroker
rm -rf "$source"
mkdir "$source"
cp --recursive "$deploy/debian" "$source"
ln -s "$deploy" "$deploy/../LICENSE" "$source"
ln -s "$programs" "$source/programs"
cd "$source"
sed -i "1s/)/${build:++$build})/" debian/changelog
SOURCES="$deploy/.." DEB_BUILD_OPTIONS="parallel=2 nocheck" debian/rules binary
rm -r "$source"
