// Package daemon manages the life cycle of one node. A node starts uninitialised, and gets its
// identity from an init or a join. It is then locked or running, can be promoted and demoted, and
// finally leaves or is evicted. The package owns the state directory and the local socket. It runs
// the agent and, on a manager node, the manager.
//
// The daemon trusts every user who can open the local socket (mode 0660: root and the group
// warden). It trusts the files of its state directory only as far as they can be authenticated.
// From the network it trusts only what the doors and their handshakes have proved.
//
// # What is on disk in clear
//
// The state directory has mode 0700, and its files 0600 unless noted. This list is complete, and
// docs/secure/security.md sums it up. Add each new file here.
//
//   - Names, sizes, owners, modes and times of all files, and which pages of log.db were written
//     when.
//   - lock, joined, unfinished, restoring, identity/new-manager: empty. room: random bytes.
//   - identity/node.crt (0644): the chain, with cluster, node, role, zone, serial and validity.
//   - identity/node.key: version, cluster, node, role, the chain and a checksum. On a manager, the
//     last key rotation that it has followed. With autolock, the unlock key's ID and public half.
//     With automatic unlock, the host key's public half, and its private half as the program
//     wrapped it. On a sealed worker, its host key in the same form, whether the node is guarded,
//     and whether its present key was once stored in clear. On any other worker, and on a manager
//     without autolock, the private key and any DEK.
//   - identity/zone.key: the zone keys of a guarded node that is not sealed. An eviction and a
//     leave delete it.
//   - identity/unlock-shares: the unlock key's ID, the threshold, and the SHA-256 of each share.
//   - identity/handovers: a manager's last public keys, and when each was replaced.
//   - identity/reconnect.json: addresses that the node has not accepted yet, and when the last one
//     was given.
//   - identity/managers.json: IDs, addresses and key hashes of managers, the raft index of the
//     list, hashes of distrusted issuing CAs, and after a rotation the root and up to 8 earlier
//     ones.
//   - identity/offline.json: the offline limit, when a manager was last heard, the ID of that boot,
//     and when the tasks had to stop.
//   - identity/forwarded.json: for each task whose log is forwarded, its name, zone, tag and
//     destinations, and the time of the last line that each destination has got.
//   - identity/address.json: the values of --advertise, --listen and --listen-addr, and addresses
//     of the host.
//   - guard/, until a leave with --unguard: pin (the zone and each pin that the host was given),
//     join-pins (the pins of repeated joins), clear-keys (the IDs of zone keys that were on the
//     disk in clear, and the paths of their files), and ledger/ (the chain, the records of the
//     node's tasks, and the zone's signed specs with their commands and environments).
//   - raft/log.db: format, cluster and node; names of buckets; index, term and size of each entry;
//     names and sizes of raft's stable values. All values are encrypted.
//   - raft/log.journal: the size of each recent append, and a count of the writes to log.db.
//   - raft/snapshots/TERM-INDEX-MILLISECONDS/: format, cluster and node.
//   - raft/audit/NUMBER.seg: the size of each block, and its number of records.
//   - tasks/ID/: task.json (task ID, service's name, the supervisor's process ID, first uid,
//     cgroup, start time, grace period, the image's ports); log and log.1 (the task's output);
//     stop.json and exit.json (how it is to end, and how it ended); refresh.json (signals that are
//     due); identity (device and inode of the identity's tmpfs); supervisor (its crash message);
//     lock, secrets and configs (empty); sockets; and until the task ends, layer (what it wrote to
//     its root file system). None has a command, an environment or a secret, unless the program
//     wrote it there.
//   - tasks/.volumes/NAME/: the volume's data, its labels, its cluster and zone, and on a guarded
//     node the service that made it. It stays when the node leaves.
//   - tasks/.volumes/.replaced/NAME/: the volume's former folders, for a day after a restore.
//   - tasks/images/: the images that run without an engine, their configuration, and the references
//     by which they were fetched. tasks/.layer.ext4: an empty file system.
//   - tasks/docker/: engine (the engine's last address), gate (a copy of this program), and
//     .images/ (the names of the images that were pulled by digest).
//   - tasks/docker/ID/: task.json (container ID, service's name, process ID, uid, boot, the
//     engine's process, settings of network, terminal and stop, and the exit); identity as above;
//     empty, interrupted and ended (empty); a socket; config-N (the task's configs); and log (the
//     output of an ended task).
//   - read-api/, while a task has the read-only API: view (the view of the zone with all its
//     labels, even on a manager with autolock), and ID/ (the task's sockets, 0666).
//   - network/: the log and the sockets of the network process, ports.json (the ports of the daemon
//     and of the host's programs), and lock and guarded (empty).
//   - Temporary versions of these files (.NAME.tmp-RANDOM, .tmp, .new, .new-RANDOM,
//     .removing-NAME). No more users can read them, and the next start or write removes them.
//
// Outside the state directory are the local socket, Docker's socket, cgroups that are named after
// tasks, the daemon's log, and the file of --guard-key. The engine's own directory has the image,
// command, environment, labels and output of each container.
package daemon
