# shellcheck shell=sh
# Installs our packages on a system, and keeps the changed files as a layer: build-layer.sh SYSTEM PREFIX FOLDER NAME...
#
# FOLDER has the packages, and a NAME is for example "agent". Prints the folder of the layer, which starts with PREFIX.
# Tests that run at the same time share it. No systemd runs here, so it has nothing that a service creates, such as keys.

system=$1 prefix=$2 folder=$3
shift 3
# A release has packages for other CPUs, too.
for name; do
    shift
    for file in "$folder/x2gobroker-$name"_*_all.deb "$folder/x2gobroker-$name"_*_"$(dpkg --print-architecture)".deb; do
        if [ -e "$file" ]; then set -- "$@" "$file"; fi
    done
done
layer=$prefix.$(stat --format='%n %s %y' "$0" "$system/recipe-checksum" "$@" | cksum | tr ' ' -)
echo "$layer"
mkdir -p "${prefix%/*}"
exec 9>"$prefix-lock" >&2
flock 9
if [ -d "$layer" ]; then exit; fi

# Hosts lock the layers that they use.
for old in "$prefix".*; do
    if [ -d "$old" ]; then flock --nonblock "$old" rm -rf "$old" || :; fi
done
mkdir "$prefix.new"
# In memory, because `target` may itself be on an overlay. The systems have all dependencies, and apt takes much longer.
# shellcheck disable=SC2016
system=$system new=$prefix.new unshare --mount --net --pid --fork --kill-child sh -ec '
    mount -t tmpfs layer /mnt
    cd /mnt
    mkdir upper work root
    mount -t overlay overlay -o "lowerdir=$system,upperdir=upper,workdir=work" root
    mount --rbind /dev root/dev
    mount -t proc proc root/proc
    mount -t tmpfs run root/run
    cp "$@" root/run
    chroot root env -i PATH=/usr/sbin:/usr/bin sh -c "dpkg --install /run/*.deb"
    cp --archive upper/. "$new"
' install "$@"
mv "$prefix.new" "$layer"
