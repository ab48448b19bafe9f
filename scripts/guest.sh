#!/usr/bin/env bash
# Run a command in a Debian guest that has systemd, cgroup v2, runc and podman, and no network interface.
#
#   scripts/guest.sh build DIRECTORY            create the disk image (root, debootstrap and e2fsprogs needed)
#   scripts/guest.sh run DIRECTORY COMMAND...   boot, run COMMAND as root in this checkout, power off
#   scripts/guest.sh build-cloud DIRECTORY      create another image, with cloud-init, which tests/deploy/ boots
#
# `run` prints the command's output and exits with its status. The guest sees the checkout and the checkout's
# Python read-only, at the host's paths. Changes to the guest's disk are discarded.
set -euo pipefail
checkout=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

fail() { printf 'guest.sh: %s\n' "$*" >&2; exit 2; }

in_root() {
    DEBIAN_FRONTEND=noninteractive unshare --mount --pid --fork --mount-proc="$root/proc" chroot "$root" "$@"
}

bootstrap() {
    # the Debian release, then the packages beside the kernel and systemd
    command -v debootstrap >/dev/null || fail "debootstrap is not installed; run: apt-get install debootstrap"
    [ ! -e "$root" ] || fail "$root is left from an interrupted build; remove it first"
    debootstrap --variant=minbase "${GUEST_SUITE:-$1}" "$root"
    shift
    install -m 755 /dev/stdin "$root/usr/sbin/policy-rc.d" <<<$'#!/bin/sh\nexit 101'
    install -D -m 644 /dev/stdin "$root/etc/initramfs-tools/conf.d/minimal" <<<$'MODULES=list\nCOMPRESSLEVEL=1'
    printf '%s\n' virtio_pci virtio_blk ext4 >"$root/etc/initramfs-tools/modules"
    in_root apt-get install -y --no-install-recommends -o Dpkg::Options::=--force-unsafe-io \
        linux-image-amd64 initramfs-tools zstd systemd-sysv dbus udev iproute2 procps tzdata "$@"
    echo guest >"$root/etc/hostname"
    echo '127.0.0.1 localhost guest' >"$root/etc/hosts"
    rm -f "$root"/var/cache/apt/archives/*.deb
}

pack() {
    cp -L "$root/vmlinuz" "$root/initrd.img" "$directory"
    mkfs.ext4 -q -d "$root" "$directory/disk.new" 6G
    mv "$directory/disk.new" "$directory/disk"
    rm -rf --one-file-system "$root"
}

build_cloud() {
    # Large packages are installed here, because each takes minutes under emulation.
    bootstrap bookworm cloud-init ifupdown apt-utils e2fsprogs python3-venv docker.io apparmor podman crun
    # The guest reaches no mirror, so apt's only source is a directory with a small package for the boot to install.
    in_root sh -ec 'apt-get install -y --download-only busybox-static
        mkdir /srv/packages && cd /srv/packages && mv /var/cache/apt/archives/*.deb . && apt-ftparchive packages . >Packages'
    echo 'deb [trusted=yes] file:/srv/packages ./' >"$root/etc/apt/sources.list"
    rm -rf "$root"/var/lib/apt/lists/* "$root/usr/sbin/policy-rc.d"
    echo update_initramfs=no >"$root/etc/initramfs-tools/update-initramfs.conf"  # which that package would trigger
    in_root systemctl disable podman.service podman-auto-update.service podman-restart.service e2scrub_reap.service \
        apparmor.service
    # No other data source may look for a metadata service. The image has neither locales nor SSH.
    printf '%s\n' 'datasource_list: [NoCloud]' 'apt: {preserve_sources_list: true}' 'locale: false' 'ssh_genkeytypes: []' \
        'ssh: {emit_keys_to_console: false}' >"$root/etc/cloud/cloud.cfg.d/99-guest.cfg"
    pack
}

build() {
    bootstrap trixie runc crun podman iptables busybox-static libsqlite3-0 libffi8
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
    pack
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
    "$checkout/.venv/bin/python" -m compileall -q "$checkout"/tests/{drivers,node,support}  # the guest cannot cache byte code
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
    # A test's timeout ends this script with SIGKILL, which runs no trap.
    setpriv --pdeathsig KILL \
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

[ $# -ge 2 ] || fail "usage: guest.sh build DIRECTORY | guest.sh build-cloud DIRECTORY | guest.sh run DIRECTORY COMMAND..."
mkdir -p "$2"
verb=$1 directory=$(realpath "$2")
root=$directory/root
shift 2
case $verb in
build) build ;;
build-cloud) build_cloud ;;
run) run "$@" ;;
*) fail "unknown command \"$verb\"; use build, build-cloud or run" ;;
esac
