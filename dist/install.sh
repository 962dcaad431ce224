#!/bin/sh
# Usage: install.sh BIN
#
# Installs the programs in the folder BIN, and the files that go with them. `make install` runs this
# script in the root of the tree, and explains PREFIX, DESTDIR, ZSHDIR and NATIVE_BIN.
set -eu
umask 022
bin=$1
to=$DESTDIR$PREFIX

# put FOLDER FILE... installs files that are no programs into a folder below the prefix.
put() {
  folder=$1
  shift
  install -D -m 644 -t "$to/$folder" "$@"
}

install -D -m 755 -t "$to/bin" "$bin/warden" "$bin/wardenctl"
if [ -e "$bin/warden-kms" ]; then
  install -m 755 -t "$to/bin" "$bin/warden-kms"
fi
install -D -m 755 -t "$to/lib/warden" dist/unlock-tpm2

mkdir -p "$to/lib/systemd/system"
for unit in warden warden-tasks warden-manager; do
  sed "s|/usr/bin/warden|$PREFIX/bin/warden|" "dist/$unit.service" >"$to/lib/systemd/system/$unit.service"
done
put lib/systemd/system-preset dist/90-warden.preset
put lib/systemd/network dist/50-warden.network
put lib/NetworkManager/conf.d dist/50-warden.conf

# needrestart reads only /etc. A file that is already there may have the administrator's changes.
put share/warden dist/needrestart.conf
needrestart=$DESTDIR/etc/needrestart/conf.d
if [ -w "$needrestart" ] && [ ! -e "$needrestart/warden.conf" ]; then
  install -m 644 dist/needrestart.conf "$needrestart/warden.conf"
fi

put share/warden/monitoring dist/monitoring/*
put share/warden/examples examples/cluster.yml
for example in examples/*/; do
  put "share/warden/$example" "$example"*
done

manual=$to/share/man/man1
bash=$to/share/bash-completion/completions
fish=$to/share/fish/vendor_completions.d
zsh=$DESTDIR$ZSHDIR
mkdir -p "$manual" "$bash" "$fish" "$zsh"
for program in warden wardenctl; do
  "$NATIVE_BIN/$program" man --dir "$manual"
  "$NATIVE_BIN/$program" completion bash >"$bash/$program"
  "$NATIVE_BIN/$program" completion fish >"$fish/$program.fish"
  "$NATIVE_BIN/$program" completion zsh >"$zsh/_$program"
done
