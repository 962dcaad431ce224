#!/usr/bin/env bash
# Puts the files of Debian's firewalls into the folder OUT, for tests that start them on hosts of
# their own: firewalls.sh OUT. Their packages are not installed, since their services would then
# start on this machine; what they need is.
set -euo pipefail
OUT=$1; [ ! -e "$OUT" ] || exit 0
missing() { echo "setup: $1. Tests that need firewalls cannot run"; exit 0; }
[ "$(id -u)" = 0 ] && command -v apt-get >/dev/null || missing "getting ufw and firewalld needs root and apt-get"
if ! { command -v iptables && command -v dbus-daemon && [ -x /usr/lib/polkit-1/polkitd ] && /usr/bin/python3 -c 'import dbus, gi'; } >/dev/null 2>&1; then
  apt-get update -qq && DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get install -y -qq --no-install-recommends iptables dbus-daemon polkitd python3-dbus python3-gi >/dev/null ||
    missing "the programs that ufw and firewalld need cannot be installed"
fi
D=$(mktemp -d); trap 'rm -rf "$D"' EXIT
get() { (cd "$D" && apt-get -qq -o APT::Sandbox::User=root download ufw firewalld python3-firewall python3-nftables); }
get 2>/dev/null || { apt-get update -qq && get; } || missing "ufw and firewalld cannot be downloaded"
for package in "$D"/*.deb; do dpkg -x "$package" "$D/root"; done
[ ! -d "$D/root/lib" ] || { cp -a "$D/root/lib/." "$D/root/usr/lib/"; rm -r "$D/root/lib"; } # one folder on today's hosts
# What the packages do when they are installed.
(cd "$D/root/usr/share/polkit-1/actions" && cp org.fedoraproject.FirewallD1.server.policy.choice org.fedoraproject.FirewallD1.policy)
cp "$D"/root/usr/share/ufw/iptables/*.rules "$D"/root/usr/share/ufw/*.init "$D"/root/usr/share/ufw/ufw.conf "$D/root/etc/ufw/"
chmod 640 "$D"/root/etc/ufw/*.rules "$D"/root/etc/ufw/*.init
mkdir -p "$(dirname "$OUT")" && mv "$D/root" "$OUT"
