// Command peers has Warden, SwarmKit and a Docker Engine do the same work on one machine, in turns,
// and prints one table. It is a module of its own, so that Warden does not depend on SwarmKit.
//
//	make peers                                      # everything, 5 times
//	make peers PEERS='-quick'                       # only to see whether it works
//	make peers PEERS='-runs 9 -only failover,write3'
//	make peers PEERS='-only pull'                   # the gap in an update, in six minutes
//	make peers PEERS='-against COMMIT'              # beside another version of Warden
//	make peers PEERS='-only cost -before /usr/bin'  # beside Docker and the installed Warden
//	make peers PEERS='-only cost -identities'       # Warden's tasks have identities
//
// To publish a run, copy bin/peers.md into docs/reference/comparison.md, and bin/peers.svg beside
// that page. Run cost by itself, because its rows belong in docs/reference/measurements.md. Do not
// publish a run with -quick, or one whose heading says LOADED. After kill -9, folders named peers*
// may stay in -dir and /dev/shm.
//
// docs/reference/comparison.md defines the rows, and lists the differences between the setups.
// -only takes the names there, and these:
//   - cost: memory, idle CPU, the start of 50 tasks and a list, on a real node without an engine
//     and on an engine in swarm mode. docs/reference/measurements.md has the method. It needs root,
//     dockerd and docker. An interrupted run may leave empty cgroups named warden-*.
//   - audited, remote, auditlog: Warden's own benchmarks beside their goals, because SwarmKit has
//     no audit log.
package main
