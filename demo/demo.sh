#!/usr/bin/env bash
# The main job in about a minute: three managers and three workers as real processes on loopback,
# autolock, tokens, a secret on tmpfs in zone pci, an operator who is refused in another zone, a new
# value of the secret, a password that a job changes under load, a task's certificate, a new unlock
# key, restart and unlock, eviction with what the node had seen, a new host in its place, the
# verified audit log, and a manager's attack on a guarded zone. Each step prints the command that a
# user would type, and its output. On a terminal the cluster stays up until Ctrl-C; otherwise the
# demo ends by itself. Its last line says that it worked.
set -euo pipefail
cd "$(dirname "$0")/.."
BIN=$PWD/bin
[ "$(id -u)" = 0 ] || { echo "demo: run it as root: tasks need namespaces of their own" >&2; exit 1; }

D=$(mktemp -d /tmp/warden-demo-XXXXXX)
export WARDEN_CONFIG=$D/admin # wardenctl must not touch the contexts of whoever runs the demo
unset WARDEN_HOST WARDEN_CONTEXT WARDEN_GUARD_DIR WARDEN_SIGN_KEY
HOSTS="m1 m2 m3 w1 w2 w3"
NET=127.$((RANDOM % 200 + 30)).$((RANDOM % 250))
PORT=$((20000 + RANDOM % 20000))
WORKED=''
declare -A ADDR PID
n=0; for h in $HOSTS; do n=$((n + 1)); ADDR[$h]=$NET.$n:2377; mkdir "$D/$h"; done

bold=''; plain=''; if [ -t 1 ]; then bold=$'\e[1m'; plain=$'\e[0m'; fi
say() { printf '\n%s# %s%s\n' "$bold" "$*" "$plain"; }

# start HOST: the daemon of one host, in a session of its own.
start() {
  setsid "$BIN/warden" run --executor process --state-dir "$D/$1/state" --socket "$D/$1/sock" --listen "${ADDR[$1]}" --hostname "$1" >>"$D/$1/log" 2>&1 </dev/null &
  PID[$1]=$!
  for _ in $(seq 200); do
    [ -S "$D/$1/sock" ] && ctl "$1" version >/dev/null 2>&1 && return
    kill -0 "${PID[$1]}" 2>/dev/null || break
    read -rt 0.05 <> <(:) || :
  done
  echo "demo: the daemon of $1 did not start:" >&2; tail -5 "$D/$1/log" >&2; exit 1
}
# ctl HOST COMMAND...: wardenctl on that host. The hosts "alice" and "owner" are operators'
# laptops, without a daemon.
ctl() {
  local h=$1; shift
  if [ -z "${ADDR[$h]:-}" ]; then WARDEN_CONFIG=$D/$h "$BIN/wardenctl" "$@"; else "$BIN/wardenctl" --host "unix://$D/$h/sock" "$@"; fi
}

# on HOST COMMAND...: print the command as a user on that host types it, then run it.
on() {
  local h=$1 shown=() w; shift
  for w in "$@"; do
    case $w in
      WDNTKN-1-* | WDNINV-1-*) w=${w:0:20}…${w: -8} ;;
      *[\ \$\"\;\&\|\<\>]*) w="'$w'" ;;
    esac
    shown+=("$w")
  done
  printf '%s%s$%s wardenctl %s\n' "$bold" "$h" "$plain" "${shown[*]}"
  ctl "$h" "$@"
}
# refused HOST COMMAND...: the same, for what must be refused.
refused() { if on "$@" 2>&1; then echo "demo: that should have been refused" >&2; exit 1; fi; }
# until_ok COMMAND...: ask until it holds.
until_ok() {
  local i; for i in $(seq 400); do "$@" >/dev/null 2>&1 && return; read -rt 0.1 <> <(:) || :; done
  echo "demo: this did not succeed in time: $*" >&2; exit 1
}
ready() { [ "$(ctl "$1" node ls --format '{{.Status}}' | grep -c Ready)" = "$2" ]; }
voters() { [ "$(ctl "$1" node ls --filter role=manager --format '{{.ManagerStatus}}' | grep -c 'Leader\|Reachable')" = "$2" ]; }
running() { [ "$(ctl "$1" service ps "$2" --filter desired-state=running --format '{{.CurrentState}}' | grep -c '^Running')" = "$3" ]; }
# rolled HOST SERVICE: the one task that runs has the newest version of the secret, and the server
# answers again.
rolled() {
  [ "$(ctl "$1" service ps "$2" --filter desired-state=shutdown -q | wc -l)" -ge 1 ] && running "$1" "$2" 1 || return 1
  ! command -v redis-cli >/dev/null || [ "$(REDISCLI_AUTH=$PASSWORD redis-cli -p "$PORT" ping 2>&1)" = PONG ]
}
# used N: the client has logged in with N passwords.
used() { [ "$(ctl alice service logs --raw app | sort -u | grep -c ^PONG)" = "$1" ]; }
says() { local h=$1 want=$2 out; shift 2; out=$(ctl "$h" "$@" 2>&1 || :); [[ $out == *"$want"* ]]; }

clean() {
  local h code=$?
  trap - EXIT INT TERM
  say "cleaning up"
  for h in w5 w4 w3 w2 w1 m3 m2 m1; do
    [ -n "${PID[$h]:-}" ] || continue
    timeout 20 "$BIN/wardenctl" --host "unix://$D/$h/sock" swarm leave --force >/dev/null 2>&1 || :
    kill "${PID[$h]}" 2>/dev/null || :
  done
  wait 2>/dev/null || :
  rm -rf "$D"
  if [ -n "$WORKED" ]; then say "The demo worked. All that it started is stopped and removed."; fi
  exit $code
}
trap clean EXIT
trap 'exit 0' INT TERM

say "Six hosts, each with a daemon that belongs to no cluster yet"
for h in $HOSTS; do start "$h"; printf '%s$ warden run --executor process --state-dir … --listen %s   # pid %s\n' "$h" "${ADDR[$h]}" "${PID[$h]}"; done

say "The first manager creates the cluster: a root CA, an issuing CA, and an unlock key that is shown only once"
INIT=$(on m1 swarm init --autolock); echo "$INIT"
KEY=$(grep -o 'WDNKEY-1-[0-9a-z-]*' <<<"$INIT")

say "Join tokens: each is for one role, with a lifetime, a number of uses and a zone. They pin the root CA; their secret never crosses the wire"
on m1 zone create pci
on m1 swarm join-token --uses 2 manager
MANAGER=$(ctl m1 swarm join-token -q --uses 2 manager)
WORKER=$(ctl m1 swarm join-token -q --uses 2 worker)
PCI=$(ctl m1 swarm join-token -q --uses 1 --zone pci --node-name w3 worker)
on m2 swarm join --token "$MANAGER" "${ADDR[m1]}"
on m3 swarm join --token "$MANAGER" "${ADDR[m2]}"
on w1 swarm join --token "$WORKER" "${ADDR[m1]}"
on w2 swarm join --token "$WORKER" "${ADDR[m3]}"
on w3 swarm join --token "$PCI" "${ADDR[m2]}"
until_ok voters m1 3
until_ok ready m1 6
on m1 node ls

say "A token without uses left is refused"
mkdir "$D/late"; ADDR[late]=$NET.99:2377; start late
refused late swarm join --token "$WORKER" "${ADDR[m1]}"
kill "${PID[late]}"; unset 'PID[late]'

say "Alice may deploy in zone pci. She logs in on her own machine, which makes her key"
INVITED=$(on m1 operator invite alice --role deployer --zone pci 2>&1); echo "$INVITED"
on alice login --invitation "$(grep -o 'WDNINV-1-[0-9a-z-]*' <<<"$INVITED")" "${ADDR[m2]}"

say "A secret for zone pci only, read from standard input"
PASSWORD=$(head -c 18 /dev/urandom | base64 | tr -dc a-zA-Z0-9)
printf %s "$PASSWORD" | on alice secret create --zone pci redis-password -

say "Alice is refused in another zone. Even root on a manager cannot take the secret there"
refused alice service create --name miner --zone default host sleep 1000
refused m1 service create --name thief --secret redis-password host cat /run/secrets/redis-password

say "In the right zone, a real server reads its password from its own tmpfs"
if command -v redis-server >/dev/null; then
  on alice service create --name redis --zone pci --secret source=redis-password,target=password host \
    sh -c "exec redis-server --port $PORT --bind 127.0.0.1 --save '' --dir /tmp --requirepass \"\$(cat /run/secrets/password)\""
else
  echo "(redis-server is not installed: a shell takes its place)"
  on alice service create --name redis --zone pci --secret source=redis-password,target=password host sh -c 'cat /run/secrets/password >/dev/null && exec sleep 1000'
fi
until_ok running m1 redis 1
on m1 service ps redis
if command -v redis-cli >/dev/null; then
  until_ok redis-cli -p "$PORT" ping
  echo "\$ redis-cli -p $PORT ping                       # without the password"; redis-cli -p "$PORT" ping
  echo "\$ REDISCLI_AUTH=… redis-cli -p $PORT ping"; REDISCLI_AUTH=$PASSWORD redis-cli -p "$PORT" ping
fi
echo "\$ grep -rl PASSWORD <every state directory> /proc/mounts"
if grep -rls -- "$PASSWORD" "$D" /proc/mounts; then echo "demo: the secret is on a disk" >&2; exit 1; else echo "(nothing: the value is on no disk)"; fi

say "A new value for the secret: the task is replaced, and the server takes the new password"
OLD=$PASSWORD
PASSWORD=$(head -c 18 /dev/urandom | base64 | tr -dc a-zA-Z0-9)
printf %s "$PASSWORD" | on alice secret rotate redis-password -
until_ok rolled m1 redis
on m1 service ps redis
if command -v redis-cli >/dev/null; then
  echo "\$ REDISCLI_AUTH=… redis-cli -p $PORT ping        # with the old password"; REDISCLI_AUTH=$OLD redis-cli -p "$PORT" ping 2>&1
  echo "\$ REDISCLI_AUTH=… redis-cli -p $PORT ping        # with the new one"; REDISCLI_AUTH=$PASSWORD redis-cli -p "$PORT" ping
fi

if command -v redis-cli >/dev/null; then
  say "A job makes the clients' password. It tells Redis to accept the present password and the next one"
  on alice service create --detach=false --name renew --zone pci --secret redis-password --makes app-password --seed next-password --every 30d host sh -ec "
    cd /run/secrets; export REDISCLI_AUTH=\$(cat redis-password)
    echo ACL SETUSER app on +ping resetpass \$(grep -hs . app-password next-password | sed \"s/^/>/\") | redis-cli -p $PORT | grep -qx OK
    cp next-password /run/next/app-password"
  on alice service create --detach --name app --zone pci --secret source=app-password,on-change=none host sh -c "
    while sleep 0.02; do
      export REDISCLI_AUTH=\$(cat /run/secrets/app-password)
      echo \$(redis-cli -p $PORT --user app ping 2>&1) with password \$(echo \$REDISCLI_AUTH | sha256sum | head -c 8)
    done"

  say "The password changes three times while the client logs in again and again. No login fails"
  until_ok used 1
  for n in 2 3 4; do on alice secret rotate --job app-password; until_ok used $n; done
  echo "alice\$ wardenctl service logs --raw app | uniq -c"
  LOGINS=$(ctl alice service logs --raw app); uniq -c <<<"$LOGINS"
  if grep -qv '^PONG with' <<<"$LOGINS"; then echo "demo: a login has failed" >&2; exit 1; fi
  on alice secret ls
  on alice service rm app renew
  on alice secret rm app-password next-password
fi

say "One flag gives each task a certificate. This task checks its own certificate with OpenSSL"
on alice service create --name badge --zone pci --identity host \
  sh -c 'cd /run/identity; openssl x509 -in svid.pem -noout -ext subjectAltName; openssl verify -CAfile bundle.pem svid.pem; exec sleep 1000'
until_ok says alice 'svid.pem: OK' service logs badge
on alice service logs --raw badge
on alice service rm badge

say "A new unlock key, while everything runs: every manager encrypts its data again, and the old key opens nothing"
OLDKEY=$KEY
ROTATED=$(on m1 swarm unlock-key --rotate); echo "$ROTATED"
KEY=$(grep -o 'WDNKEY-1-[0-9a-z-]*' <<<"$ROTATED")

say "The leader is killed: another takes over"
kill -9 "${PID[m1]}"; wait "${PID[m1]}" 2>/dev/null || :
echo "\$ kill -9 ${PID[m1]}   # m1"
on m2 zone create made-without-m1

say "All managers are killed and come back locked; the task keeps running"
kill -9 "${PID[m2]}" "${PID[m3]}"; wait "${PID[m2]}" "${PID[m3]}" 2>/dev/null || :
for h in m1 m2 m3; do start "$h"; done
refused m1 node ls
printf '%s\n' "$OLDKEY" | refused m1 swarm unlock
for h in m1 m2 m3; do printf '%s\n' "$KEY" | on "$h" swarm unlock; done
until_ok voters m1 3
until_ok ready m1 6
on m1 service ps redis

say "Host w3 is compromised: remove it, and see which secrets it had. The CA for tasks is replaced, too"
on m1 node rm --force --compromised w3
until_ok says w3 evicted status
on w3 status || :
until_ok says m1 'no suitable node' service ps redis --no-trunc
on m1 service ps redis --no-trunc --format 'table {{.Name}}\t{{.DesiredState}}\t{{.CurrentState}}\t{{.Error}}'

say "A new host takes its place, with a token for the zone; the secret gets a new value, which w3 never saw"
mkdir "$D/w4"; ADDR[w4]=$NET.7:2377; start w4
PCI=$(ctl m1 swarm join-token -q --uses 1 --zone pci --node-name w4 worker)
on w4 swarm join --token "$PCI" "${ADDR[m1]}"
PASSWORD=$(head -c 18 /dev/urandom | base64 | tr -dc a-zA-Z0-9)
printf %s "$PASSWORD" | on m1 secret rotate redis-password -
until_ok running m1 redis 1

say "Redis has restarted with the new password, and w3 had no other credentials. Confirm both to end the incident"
on m1 secret revoked redis-password
if command -v redis-cli >/dev/null; then on m1 secret revoked app-password next-password; fi # The new Redis has no user app.
on m1 secret revoked --node w3
until_ok ctl m1 status

say "The audit log has Alice's refusal and the nodes that had the secret, and all managers have the same log"
until_ok says m1 miner audit ls --denied
on m1 audit ls --operator alice --denied
on m1 audit ls --object secret/redis-password --action expose --format 'table {{.Time}}\t{{.Node}}\t{{.Version}}'
on m1 audit verify

say "The whole cluster on one screen"
on m1 status

say "A guarded zone trusts no manager. Its owner signs with an SSH key, on the owner's own machine"
for key in owner thief; do ssh-keygen -q -t ed25519 -N '' -C $key -f "$D/$key.key"; done
ctl owner login --invitation "$(ctl m1 operator invite owner --role admin 2>&1 | grep -o 'WDNINV-1-[0-9a-z-]*')" "${ADDR[m1]}" >/dev/null 2>&1
on owner zone guard --yes --guard-dir "$D/charters" --sign-key "$D/owner.key" --key-out "$D/vault.key" vault 2>&1
PIN=$(ctl owner zone charter -q vault)
mkdir "$D/w5"; ADDR[w5]=$NET.8:2377; start w5
on w5 swarm join --guard "$PIN" --guard-key "$D/vault.key" --token "$(ctl m1 swarm join-token -q --zone vault worker)" "${ADDR[m1]}"
on owner secret create --yes --zone vault --generate card-key 2>&1
on owner service create --yes --detach --zone vault --name pay --secret card-key host sleep 1000 2>&1
until_ok running m1 pay 1

say "Root on a manager gives the managers a forged charter, and orders a task that prints the secret. The node refuses"
(
  export WARDEN_GUARD_DIR=$D/forged WARDEN_SIGN_KEY=$D/thief.key
  ctl m1 zone pull --pin "$PIN" vault >/dev/null
  on m1 zone guard --yes --replace vault
  on m1 service create --yes --detach --zone vault --name thief --restart-condition none --secret card-key host cat /run/secrets/card-key
) 2>"$D/attack.log" || { cat "$D/attack.log" >&2; exit 1; }
until_ok says m1 'does not list service' service ps --no-trunc thief
on m1 service ps thief --no-trunc --format 'table {{.Name}}\t{{.Node}}\t{{.CurrentState}}\t{{.Error}}'
on owner zone verify --hosts w5 vault
WORKED=yes

if [ -t 0 ]; then
  say "The demo worked. The cluster stays up until Ctrl-C. Talk to it with"
  echo "  export WARDEN_HOST=unix://$D/m1/sock"
  echo "  $BIN/wardenctl status"
  while :; do read -r || break; done
fi
