# shellcheck shell=bash
# A Debian 12 virtual machine with systemd and cgroup v2: qemu, no KVM, no outside network. A script
# sources this file in the root of the clone, calls `prepare_machine`, adds its files below `$root`,
# and calls `run_in_machine`. It needs root.
. tools/scripts/qemu.sh
export PATH="$PATH:/usr/sbin:/sbin"
tools=$(tools/scripts/target)/tools
debian=$tools/debian

# The caller may change these before `run_in_machine`.
seconds_max=3600
machine=("${emulation[@]}" -m 2G -no-reboot)
# A kernel that hangs prints where, and ends the machine, instead of using up the whole time.
kernel_options=(softlockup_panic=1 watchdog_thresh=30 panic=-1)

fail() {
  echo "${0##*/}: $1" >&2
  exit 1
}

# The folder `packages` of the system has two sets of packages that are downloaded and not
# installed: what Rutter's package depends on, and containerd.
make_debian() {
  echo "making a Debian 12 system from apt's packages (once)"
  rm -rf --one-file-system "$debian" "$debian.new"
  # shellcheck disable=SC2016 # mmdebstrap's shell expands the variables.
  local download='set -e
    archives=$1/var/cache/apt/archives packages=$1/packages
    download() {
      mkdir -p "$packages/$1"
      rm -f "$archives"/*.deb
      APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get -qq -d install $2
      mv "$archives"/*.deb "$packages/$1"
    }
    download dependencies "librocksdb7.8 runc nftables"
    download containerd "containerd containernetworking-plugins"'
  mmdebstrap --quiet --variant=apt --skip=cleanup/apt \
    --include=systemd-sysv,udev,dbus,linux-image-cloud-amd64,zstd,iproute2,procps,busybox,curl \
    --customize-hook="$download" bookworm "$debian.new" http://deb.debian.org/debian
  mv "$debian.new" "$debian"
}

# Sets `root` to a new file system, whose folder `test` is the caller's. Its other files are hard
# links, so replace them and never write into them.
prepare_machine() {
  [ "$(id -u)" = 0 ] || fail "making the machine's file system needs root: run this as root"
  mkdir -p "$tools"
  # Two tests may start at once.
  (
    flock 9
    [ -d "$debian/packages" ] || make_debian
  ) 9>"$debian.lock"

  work=$(mktemp -d -p "$tools")
  trap 'rm -rf "$work"' EXIT
  root=$work/root
  cp -al "$debian" "$root"
  rm -rf "$root"/{packages,etc/{hostname,hosts,resolv.conf,apt/sources.list}} \
    "$root"/{var/lib/apt/lists/*,var/cache/apt/*.bin}
  echo machine >"$root/etc/hostname"
  echo "127.0.0.1 localhost" >"$root/etc/hosts"
  install -D "$(command -v busybox)" "$root/test/busybox"
  cp "$tools/kubectl-1.35" "$root/usr/local/bin/kubectl"
}

# unpack_packages FILE...: adds the files of packages, because an installation in the machine is
# slow. None of their scripts runs, so no service is enabled.
unpack_packages() {
  local package
  for package in "$@"; do
    dpkg --fsys-tarfile "$package" | tar x --keep-directory-symlink -C "$root"
  done
}

# run_in_machine SCRIPT: runs the script as a service at each boot. It passes by printing the line
# `machine: passed`.
run_in_machine() {
  cp "$1" "$root/test/run"
  cat >"$root/etc/systemd/system/test.service" <<END
[Unit]
SuccessAction=poweroff-immediate
FailureAction=poweroff-immediate
[Service]
User=root
OOMScoreAdjust=-1000
ExecStart=/test/run
StandardOutput=tty
END
  mke2fs -q -t ext4 -d "$root" "$work/disk" 3G

  echo "starting the virtual machine"
  local options=(root=/dev/vda rw console=ttyS0 quiet net.ifnames=0 "${fast_kernel[@]}"
    "${kernel_options[@]}" systemd.show_status=0
    systemd.wants=test.service systemd.mask=getty.target)
  timeout "$seconds_max" qemu-system-x86_64 "${machine[@]}" \
    -nodefaults -no-user-config -display none -serial stdio \
    -drive "file=$work/disk,format=raw,if=virtio,cache=unsafe" -nic user,model=virtio,restrict=on \
    -kernel "$root/vmlinuz" -initrd "$root/initrd.img" \
    -append "${options[*]}" \
    </dev/null 2>&1 | sed -u 's|\r||g' | tee "$work/console" || true
  grep -qx "machine: passed" "$work/console" ||
    fail "a step failed, or the machine did not finish within $seconds_max seconds"
}
