#!/usr/bin/env bash
# Usage: install.sh WHO...
#
# Installs the missing programs that test/needs.txt lists for WHO, which is a tier or "demo". If it
# cannot install a program, it says so and goes on, because the tests that need it skip themselves.
# If WARDEN_TURNS is set, it lists the turns whose programs are wanted.
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin
updated=''
turns=${WARDEN_TURNS-turn1 turn2 turn3}

install() {
  [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null || return
  [ -n "$updated" ] || apt-get update -qq
  updated=yes
  echo "setup: installing $*"
  # With RUNLEVEL=1, a package does not start its service.
  RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" >/dev/null
}

# missing WHO... prints a line for each missing program: its name, and then its packages.
missing() {
  while read -r program users packages; do
    case $program in '' | '#'*) continue ;; /*) [ ! -e "$program" ] || continue ;; esac
    if [[ $users =~ turn[0-9] && $turns != *"${BASH_REMATCH[0]}"* ]]; then continue; fi
    for who in "$@"; do
      [[ ,$users, == *,$who,* ]] || continue
      command -v "$program" >/dev/null || echo "$program $packages"
      break
    done
  done <"$(dirname "$0")/needs.txt"
}

# Each call of apt-get costs seconds, so one call gets all packages.
all=$(missing "$@" | cut -d' ' -f2- | sort -u)
if [ -z "$all" ] || install $all; then exit 0; fi

# A single unknown package fails that call, but the others can still be installed.
while read -r -u 3 program packages; do
  install $packages || echo "setup: $program is missing, and installing it needs root and apt-get. Tests that need it cannot run"
done 3< <(missing "$@")
