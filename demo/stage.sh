# The hosts of demo.sh, and the functions that print, run and check its commands. It needs bash.
[ "$(id -u)" = 0 ] || { echo "demo: run it as root: tasks need namespaces of their own" >&2; exit 1; }

# The demo has a network and mounts of its own, which end with it. A bridge connects the hosts.
[ "${1:-}" = --inside ] || exec unshare --net --mount demo/demo.sh --inside
ip link set lo up
ip link add lan up type bridge
ip address add 10.0.0.254/24 dev lan

PATH=$PWD/bin:$PATH
D=$(mktemp -d /tmp/warden-demo-XXXXXX)
export WARDEN_CONFIG=$D/config # wardenctl must not touch the contexts of whoever runs the demo
unset WARDEN_HOST WARDEN_CONTEXT WARDEN_GUARD_DIR WARDEN_SIGN_KEY
WORKED=''
declare -A PID NUMBER=([m1]=1 [m2]=2 [m3]=3 [w1]=11 [w2]=12 [w3]=13)

bold='' plain=''
if [ -t 1 ]; then bold=$'\e[1m' plain=$'\e[0m'; fi
pause() { if [ -t 1 ]; then sleep 2; fi; }
step() { pause; printf '\n\n%s== %s ==%s\n' "$bold" "$1" "$plain"; }
say() { pause; printf '\n%s%s%s\n' "$bold" "$1" "$plain"; }
fail() { echo "demo: $*" >&2; exit 1; }

# says HOST LINE [PATTERN] runs a command line on a host, and keeps the output in $D/output. It
# fails if the command fails, or if the output lacks the pattern.
says() {
  local HERE=$1
  local -x WARDEN_HOST=unix://$D/$1/sock
  eval "$2" >"$D/output" 2>&1 </dev/null && { [ $# = 2 ] || grep -q -- "$3" "$D/output"; }
}

# redis-cli runs in the network of the host that `says` has chosen.
redis-cli() { nsenter --net="$D/$HERE.net" redis-cli "$@"; }

# show HOST LINE [PATTERN] is like says, and prints the line and its output.
show() {
  local code=0
  printf '%s%s#%s %s\n' "$bold" "$1" "$plain" "$2"
  says "$@" || code=$?
  cat "$D/output"
  return $code
}

# on HOST LINE [PATTERN] shows a command that must succeed.
on() { show "$@" || fail "that command should have succeeded${3:+ and printed \"$3\"}"; }

# refused HOST LINE PATTERN shows a command that must fail for the reason in the pattern.
refused() {
  if show "$1" "$2" || ! grep -q -- "$3" "$D/output"; then fail "that command should have failed with \"$3\""; fi
}

# printed PREFIX returns the key or token in the output of the last command.
printed() { grep -o -m1 "$1-1-[0-9a-z-]*" "$D/output"; }

# await COMMAND... repeats a command until it succeeds, for at most a minute.
await() {
  local end=$((SECONDS + 60))
  until "$@"; do
    ((SECONDS < end)) || { cat "$D/output" >&2; fail "gave up waiting for: $*"; }
    sleep 0.2
  done
}

# formed N reports whether N nodes are ready, and three managers have a vote.
formed() {
  says m1 'wardenctl node ls' && [ "$(grep -c Ready "$D/output")" = "$1" ] && [ "$(grep -cE 'Leader|Reachable' "$D/output")" = 3 ]
}

# These findings are about this machine's swap and kernel, which the demo cannot change.
MACHINE='daemon-host|manager-host|secrets-swappable|kernel-old'
MACHINE+='|user-namespaces-missing|cgroups-missing|cgroup-namespaces-missing|supervisors-unconfined|write-limit-missing|apparmor-profile-missing'

# nothing_left reports whether the status has no finding but the place of the root key, which every
# cluster reports, the missing route of the demo's closed network, and those in MACHINE.
nothing_left() {
  says m1 "wardenctl status --format '{{range .Findings}}{{println .Code .Text}}{{end}}'" &&
    ! grep -qvE "^(root-key-place|no-way-out|$MACHINE) |^$" "$D/output"
}

# plug HOST gives a host its folder, and a network namespace on the bridge.
plug() {
  mkdir "$D/$1"
  touch "$D/$1.net"
  unshare --net="$D/$1.net" sh -ec "
    ip link add eth0 type veth peer name $1 netns $$
    ip address add 10.0.0.${NUMBER[$1]}/24 dev eth0
    ip link set eth0 up
    ip link set lo up"
  ip link set "$1" master lan up
}

# start HOST... starts each host's daemon in a session of its own, which Ctrl-C does not reach.
start() {
  local h
  for h; do
    [ -d "$D/$h" ] || plug "$h"
    setsid nsenter --net="$D/$h.net" warden run --executor process --state-dir "$D/$h/state" --socket "$D/$h/sock" \
      --hostname "$h" >>"$D/$h/log" 2>&1 </dev/null &
    PID[$h]=$!
  done
  for h; do await answers "$h"; done
}

answers() {
  kill -0 "${PID[$1]}" 2>/dev/null || { tail -5 "$D/$1/log" >&2; fail "the daemon of $1 did not start"; }
  says "$1" 'wardenctl version'
}

crash() {
  local h
  for h; do
    { kill -9 "${PID[$h]}"; wait "${PID[$h]}" || :; } 2>/dev/null
    unset "PID[$h]"
  done
}

finish() {
  WORKED=yes
  [ -t 0 ] || return 0
  say "The cluster stays up until Ctrl-C. Try it as root in another terminal:"
  echo "  export WARDEN_HOST=unix://$D/m1/sock"
  echo "  $PWD/bin/wardenctl audit ls"
  echo "  $PWD/bin/wardenctl dashboard"
  while read -r; do :; done
}

clean() {
  local h code=$?
  trap '' INT TERM
  for h in w3 w2 w1 m3 m2 m1; do
    [ -n "${PID[$h]:-}" ] || continue
    timeout 20 wardenctl --host "unix://$D/$h/sock" swarm leave --force >/dev/null 2>&1 || :
    kill "${PID[$h]}" 2>/dev/null || :
  done
  wait 2>/dev/null || :
  umount "$D"/*.net 2>/dev/null || :
  rm -rf "$D"
  if [ -n "$WORKED" ]; then printf '\nThe demo worked. All that it started is stopped and removed.\n'; fi
  exit $code
}
trap clean EXIT
trap '[ -n "$WORKED" ] && exit 0; exit 130' INT TERM
