#!/usr/bin/env bash
# Usage: kernel.sh PACKAGE OUT
#
# Puts a stock kernel of Debian into the folder OUT, for vm.sh: the kernel itself, its modules, and
# an initial RAM disk. PACKAGE is linux-image-amd64, for example. The package is unpacked and not
# installed, so the boot files of this machine stay as they are. OUT is a link into the user's
# cache folder, so that all checkouts share one download.
set -euo pipefail
package=$1 out=$2 here=$(dirname "$(readlink -f "$0")")
[ ! -e "$out" ] || exit 0
PATH=$PATH:/usr/sbin:/sbin
missing() { echo "setup: $1. Tests that need a stock kernel cannot run"; exit 0; }
[ "$(id -u)" = 0 ] && command -v apt-get >/dev/null && [ "$(uname -m)" = x86_64 ] ||
  missing "getting $package needs root, apt-get and an x86-64 machine"

tools='qemu-system-x86 busybox-static kmod cpio e2fsprogs xz-utils'
if ! dpkg -s $tools >/dev/null 2>&1; then
  apt-get update -qq &&
    DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get install -y -qq --no-install-recommends $tools >/dev/null ||
    missing "qemu and its tools cannot be installed"
fi

# PACKAGE is a metapackage: its dependencies have the files.
parts() { apt-cache depends "$package" | awk '/Depends: linux-(image|modules|binary)/ {print $2}'; }
cached() {
  echo "$cache/kernel-$({ parts; cat "$here/kernel.sh" "$here/init.sh"; } | sha256sum | cut -c1-16)"
}
cache=${XDG_CACHE_HOME:-$HOME/.cache}/warden
mkdir -p "$(dirname "$out")" "$cache"
if [ -e "$(cached)" ]; then exec ln -sfT "$(cached)" "$out"; fi

work=$(mktemp -d "$cache/new.XXXXXX")
trap 'rm -rf "$work"' EXIT
download() {
  local real
  real=$(parts)
  [ -n "$real" ] && (cd "$work" && apt-get -qq -o APT::Sandbox::User=root download $real)
}
download 2>/dev/null || { apt-get update -qq && download; } || missing "$package cannot be downloaded"

# The guest has no hardware that these drivers serve, and they are most of the package.
unused=(--exclude='*/kernel/sound' --exclude='*/kernel/drivers/'{gpu,media,scsi,usb,infiniband,staging,iio,net/ethernet,net/wireless})
mkdir -p "$work"/{files,new/layer/usr/lib,ramdisk/bin}
for deb in "$work"/*.deb; do dpkg-deb --fsys-tarfile "$deb" | tar -x -C "$work/files" "${unused[@]}"; done
mv "$(find "$work/files" -type d -path '*/lib/modules')" "$work/new/layer/usr/lib/"
mv "$work"/files/boot/vmlinuz-* "$work/new/vmlinuz"
version=$(ls "$work/new/layer/usr/lib/modules")
depmod -b "$work/new/layer/usr" "$version"

# The RAM disk has the modules that the guest needs to mount its root, in the order of loading.
modprobe -d "$work/new/layer/usr" -S "$version" -a --show-depends \
  virtio_pci virtio_blk virtio_console 9pnet_virtio 9p overlay crc32c_generic ext4 |
  awk '$1 == "insmod" && !seen[$2]++ {print $2}' |
  while read -r module; do
    cp "$module" "$work/ramdisk/"
    basename "$module"
  done >"$work/ramdisk/modules"
cp /bin/busybox "$work/ramdisk/bin/"
cp "$here/init.sh" "$work/ramdisk/init"
(cd "$work/ramdisk" && find . | cpio -o -H newc --quiet) >"$work/new/initrd"
mv -T "$work/new" "$(cached)"
ln -sfT "$(cached)" "$out"
