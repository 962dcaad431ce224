#!/usr/bin/env bash
# What Warden is for, in five steps: join, secret, unlock, token rotation and eviction. The hosts
# are real daemons in a private network. Each command runs exactly as it is printed. The demo fails
# if it leaves work for `wardenctl status` to report. On a terminal, it pauses for the reader, and
# the cluster stays up until Ctrl-C.
set -euo pipefail
cd "$(dirname "$0")/.."
. demo/stage.sh

step "1. Join: a host needs a token, which decides its role and its zone"
say "Each host runs a daemon, and the prompt names the host. m1 creates the cluster."
start m1 m2 m3 w1 w2 w3
on m1 'wardenctl swarm init --autolock'
UNLOCK_KEY=$(printed WDNKEY) FIRST_TOKEN=$(printed WDNTKN)

say 'Keep that key as $UNLOCK_KEY, and that token as $FIRST_TOKEN. The token admits the worker w1.'
on w1 'wardenctl swarm join --token $FIRST_TOKEN 10.0.0.1:2377'

say "Two more managers join, with a token that works twice."
on m1 'TOKEN=$(wardenctl swarm join-token -q --uses 2 manager)'
on m2 'wardenctl swarm join --token $TOKEN 10.0.0.1:2377'
on m3 'wardenctl swarm join --token $TOKEN 10.0.0.1:2377'

say "Payment data gets a zone of its own. w2 joins that zone."
on m1 'wardenctl zone create pci'
on m1 'TOKEN=$(wardenctl swarm join-token -q --uses 1 --zone pci worker)'
on w2 'wardenctl swarm join --token $TOKEN 10.0.0.1:2377'
await formed 5
on m1 'wardenctl node ls'

step "2. Secret: only the tasks that need a password get it"
say "Store a password for the zone pci."
on m1 'PASSWORD=$(openssl rand -hex 16)'
on m1 'printf %s $PASSWORD | wardenctl secret create --zone pci db-password -'

say "Redis reads the password from a file in memory. The image \"host\" stands for the node's own programs."
on m1 "wardenctl service create --detach=false --name db --zone pci --secret db-password host sh -c \\
      'echo requirepass \$(cat /run/secrets/db-password) | redis-server - --save \"\"'"
PING='REDISCLI_AUTH=$PASSWORD redis-cli ping'
await says w2 "$PING" PONG
on w2 "$PING" PONG

say "A service in another zone cannot have the password."
refused m1 'wardenctl service create --name thief --secret db-password host cat /run/secrets/db-password' wrong-zone

say "No disk has the password in plain text. These folders hold the state and the logs of all six hosts."
on m1 "grep -rl \$PASSWORD $D/*/ || echo not found" '^not found$'

step "3. Unlock: a manager's disk is useless without the key"
say "All three managers crash and start again. They come back locked, and Redis keeps running."
crash m1 m2 m3
start m1 m2 m3
refused m1 'wardenctl node ls' locked
on w2 "$PING" PONG

say "The key from step 1 unlocks them."
for host in m1 m2 m3; do on $host 'echo $UNLOCK_KEY | wardenctl swarm unlock'; done
await formed 5

step "4. Token rotation: a leaked token stops working"
say "Somebody has pasted the first token into a chat. One command revokes it, and mints a new one."
on m1 'TOKEN=$(wardenctl swarm join-token -q --rotate --uses 1 --zone pci worker)'

say "The leaked token is refused. The new one admits w3."
refused w3 'wardenctl swarm join --token $FIRST_TOKEN 10.0.0.1:2377' revoked
on w3 'wardenctl swarm join --token $TOKEN 10.0.0.1:2377'
await formed 6

step "5. Eviction: a stolen host is locked out, and you learn what it had"
say "An attacker controls w2, which runs Redis. Remove that node."
on m1 'wardenctl node rm --compromised w2' db-password

say "Follow that list: w3 is yours, so only the password is left. Redis starts on w3 with a new one."
on m1 'STOLEN=$PASSWORD PASSWORD=$(openssl rand -hex 16)'
on m1 'printf %s $PASSWORD | wardenctl secret rotate db-password -'
await says w3 "$PING" PONG
on w3 "$PING" PONG
on w3 'REDISCLI_AUTH=$STOLEN redis-cli ping' WRONGPASS

say "The stolen password is useless, and w2 had no other credentials. Confirm both to end the incident."
on m1 'wardenctl secret revoked db-password'
on m1 'wardenctl secret revoked --node w2'

step "The cluster is healthy, and no work is left"
say "The incident is over. As in every cluster, a note says where the key of the root CA is."
say "Another note says that the demo's hosts have no route to the internet."
await nothing_left
on m1 'wardenctl status'
finish
