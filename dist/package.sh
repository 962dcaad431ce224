#!/usr/bin/env bash
# Usage: package.sh FORMAT BIN OUT
#
# Packs the programs in the folder BIN as "deb", "rpm" or "tar.gz" into the folder OUT, and prints
# the package's path. The same commit and the same programs give the same bytes. PACKAGE_VERSION and
# MAINTAINER replace the defaults. For another processor, set ARCH, and NATIVE_BIN as for `make
# install`.
set -euo pipefail
format=$1 bin=$(realpath "$2") out=$(realpath "$3")
cd "$(dirname "$0")/.."
. dist/version.sh
arch=${ARCH:-$("${GO:-go}" env GOHOSTARCH)} level=${PACKAGE_COMPRESSION:-6}
package=$out/warden_${version}_$arch.$format
case $format in
deb) prefix=/usr zsh=vendor-completions ;;
rpm) prefix=/usr zsh=site-functions ;;
tar.gz) prefix=/usr/local zsh=site-functions ;;
*) echo "package.sh: unknown format '$format': choose deb, rpm or tar.gz" >&2; exit 2 ;;
esac

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
make -s install BIN="$bin" DESTDIR="$work" PREFIX=$prefix ZSHDIR=$prefix/share/zsh/$zsh >&2
mkdir -p "$work$prefix/share/doc/warden"
cp -r --no-preserve=mode README.md CHANGELOG.md docs "$work$prefix/share/doc/warden/"
find "$work" -exec touch -hd "@$SOURCE_DATE_EPOCH" {} +

if [ "$format" = tar.gz ]; then
  # The archive lists no folders, so unpacking it leaves the host's own folders as they are.
  cd "$work$prefix"
  find * -type f | sort | tar -c --format=gnu --owner=0 --group=0 --numeric-owner -T - | gzip -n "-$level" >"$package"
  echo "$package"
  exit
fi

has_kms=no libc=''
if [ -e "$bin/warden-kms" ]; then has_kms=yes libc=libc6; fi
sed "s/^has_kms=no/has_kms=$has_kms/" dist/scripts/preinst >"$work/preinst"
cat >"$work/nfpm.yaml" <<END
name: warden
arch: $arch
epoch: "$epoch"
version: "$version"
version_schema: none
maintainer: \${MAINTAINER}
section: admin
priority: optional
description: |-
  PKI and secrets orchestrator for a cluster of hosts
  Warden runs services on a cluster. Each task gets only the secrets that it
  needs, and each host only what its role and security zone allow.

  This package has the daemon, warden, and the command line, wardenctl.
contents:
  - type: tree
    src: "$work/usr"
    dst: /usr
    disown_subtree: [$(cd "$work" && find usr -type d ! -path '*/warden*' -printf '/%p, ')]
  - type: config|noreplace
    src: "$work/usr/share/warden/needrestart.conf"
    dst: /etc/needrestart/conf.d/warden.conf
scripts:
  preinstall: "$work/preinst"
  postinstall: dist/scripts/postinst
  preremove: dist/scripts/prerm
  postremove: dist/scripts/postrm
# mkfs.ext4 makes the file system that limits a task's writes.
recommends: [e2fsprogs]
overrides:
  deb:
    depends: [passwd, $libc]
    suggests: [docker.io | docker-ce, tpm2-tools, prometheus]
  rpm:
    depends: [/usr/sbin/groupadd]
deb: {compression: "gzip:$level"}
rpm: {compression: "gzip:$level", buildhost: localhost}
END
export MAINTAINER=${MAINTAINER:-Warden <warden@localhost>}
make -s bin/tools/nfpm >&2
bin/tools/nfpm package --config "$work/nfpm.yaml" --target "$package" >/dev/null
echo "$package"
