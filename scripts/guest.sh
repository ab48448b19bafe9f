#!/usr/bin/env bash
# Run a command in a Debian guest that has systemd, cgroup v2, runc and podman, and no network interface.
#
#   scripts/guest.sh build DIRECTORY            create the disk image (root, debootstrap and e2fsprogs needed)
#   scripts/guest.sh run DIRECTORY COMMAND...   boot, run COMMAND as root in this checkout, power off
#
# `run` prints the command's output and exits with its status. The guest sees the checkout and the checkout's
# Python read-only, at the host's paths. Changes to the guest's disk are discarded.
set -euo pipefail
checkout=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

fail() { printf 'guest.sh: %s\n' "$*" >&2; exit 2; }

build() {
    local root=$directory/root
    command -v debootstrap >/dev/null || fail "debootstrap is not installed; run: apt-get install debootstrap"
    [ ! -e "$root" ] || fail "$root is left from an interrupted build; remove it first"
    debootstrap --variant=minbase "${GUEST_SUITE:-trixie}" "$root"
    install -m 755 /dev/stdin "$root/usr/sbin/policy-rc.d" <<<$'#!/bin/sh\nexit 101'
    install -D -m 644 /dev/stdin "$root/etc/initramfs-tools/conf.d/minimal" <<<$'MODULES=list\nCOMPRESSLEVEL=1'
    printf '%s\n' virtio_pci virtio_blk ext4 >"$root/etc/initramfs-tools/modules"
    DEBIAN_FRONTEND=noninteractive unshare --mount --pid --fork --mount-proc="$root/proc" chroot "$root" \
        apt-get install -y --no-install-recommends -o Dpkg::Options::=--force-unsafe-io \
        linux-image-amd64 initramfs-tools zstd systemd-sysv dbus udev runc crun podman iptables iproute2 procps \
        busybox-static tzdata libsqlite3-0 libffi8
    install -m 755 /dev/stdin "$root/usr/local/bin/guest-job" <<'END'
#!/bin/sh
mkdir -p /job && mount -t 9p -o trans=virtio job /job
bash /job/script >/job/output 2>&1 </dev/null
echo $? >/job/status
sync
systemctl poweroff --force --force
END
    printf '[Service]\nExecStart=/usr/local/bin/guest-job\n' >"$root/etc/systemd/system/guest-job.service"
    ln -s ../guest-job.service "$root/etc/systemd/system/multi-user.target.wants/"
    echo guest >"$root/etc/hostname"
    echo '127.0.0.1 localhost guest' >"$root/etc/hosts"
    rm -f "$root"/var/cache/apt/archives/*.deb
    cp -L "$root/vmlinuz" "$root/initrd.img" "$directory"
    mkfs.ext4 -q -d "$root" "$directory/disk.new" 6G
    mv "$directory/disk.new" "$directory/disk"
    rm -rf --one-file-system "$root"
}

python_directories() {
    "$checkout/.venv/bin/python" -c 'import sys; print(sys.base_prefix, *(p for p in sys.path if "site-packages" in p), sep="\n")'
}

run() {
    local path count=0 shares=() accelerator=${GUEST_ACCELERATOR:-tcg,thread=single} unneeded
    [ -e "$directory/disk" ] || fail "$directory has no disk image; run: scripts/guest.sh build $directory"
    # Emulation is slow, so the boot skips device discovery and the updates of a first boot.
    unneeded="systemd.getty_auto=no $(printf 'systemd.mask=%s.service ' systemd-udev-trigger systemd-udevd ldconfig \
        systemd-hwdb-update systemd-journal-catalog-update systemd-logind systemd-sysusers getty@tty1 getty-static)"
    "$checkout/.venv/bin/python" -m compileall -q "$checkout"/tests/{drivers,runtime,support}  # the guest cannot cache byte code
    job=$(mktemp -d)
    trap 'rm -rf "$job"' EXIT
    for path in "$checkout" $(python_directories); do
        [ "$path" != /usr ] || fail "the guest cannot use the system's Python; create .venv from a Python in its own prefix"
        count=$((count + 1))
        shares+=(-virtfs "local,path=$path,mount_tag=share$count,security_model=none,readonly=on,multidevs=remap")
        printf 'mkdir -p %q && mount -t 9p -o trans=virtio,ro,cache=loose,msize=512000 share%d %q\n' \
            "$path" "$count" "$path" >>"$job/script"
    done
    printf 'cd %q && PATH=%q:$PATH exec %s\n' "$checkout" "$checkout/.venv/bin" "$(printf '%q ' "$@")" >>"$job/script"
    touch "$job/output"
    qemu-system-x86_64 -accel "$accelerator" -cpu Nehalem -smp 2 -m 2G -nic none -display none -no-reboot \
        -serial "file:$directory/console" -kernel "$directory/vmlinuz" -initrd "$directory/initrd.img" \
        -append "root=/dev/vda rw console=ttyS0 mitigations=off panic=-1 loglevel=3 $unneeded" \
        -drive "file=$directory/disk,format=raw,if=virtio,snapshot=on" \
        -virtfs "local,path=$job,mount_tag=job,security_model=none" "${shares[@]}" &
    guest=$!
    trap 'kill "$guest" 2>/dev/null; rm -rf "$job"' EXIT
    tail --pid="$guest" -n +1 -f "$job/output"
    trap 'rm -rf "$job"' EXIT
    [ -s "$job/status" ] || fail "the guest stopped before the command finished; see $directory/console"
    exit "$(cat "$job/status")"
}

[ $# -ge 2 ] || fail "usage: guest.sh build DIRECTORY | guest.sh run DIRECTORY COMMAND..."
mkdir -p "$2"
verb=$1 directory=$(realpath "$2")
shift 2
case $verb in
build) build ;;
run) run "$@" ;;
*) fail "unknown command \"$verb\"; use build or run" ;;
esac
