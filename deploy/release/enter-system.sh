# Runs a command in the system of create-system.sh: enter-system.sh SYSTEM FOLDER [NAME=VALUE...] COMMAND...
#
# The command sees FOLDER as /build. It has no network and none of the caller's variables, so that its results
# don't depend on the machine.

exec unshare --mount --net --uts --propagation private sh -ec '
    system=$1 folder=$2
    shift 2
    hostname build
    mkdir -p "$system/build"
    mount --bind "$folder" "$system/build"
    for kernel in /dev /proc; do mount --rbind $kernel "$system$kernel"; done
    mount -t tmpfs tmp "$system/tmp"
    umask 022
    exec chroot "$system" env --ignore-environment --chdir=/build HOME=/tmp LC_ALL=C.UTF-8 TZ=UTC \
        PATH=/usr/sbin:/usr/bin:/opt/toolchain/bin:/opt/rust/bin "$@"
' enter "$@"
