// Command peers has Warden, SwarmKit and a Docker Engine do the same work on one machine, in turns,
// and prints one table. It is a module of its own, so that Warden does not depend on SwarmKit.
//
//	make peers                                      # everything, 5 times
//	make peers PEERS='-quick'                       # only to see whether it works
//	make peers PEERS='-runs 9 -only failover,write3'
//	make peers PEERS='-against COMMIT'              # beside another version of Warden
//	make peers PEERS='-only cost -before /usr/bin'  # beside Docker and the installed Warden
//
// To publish a run, copy bin/peers.md into docs/reference/comparison.md, and bin/peers.svg beside
// that page. Run cost by itself, because its rows belong in docs/reference/measurements.md. Do not
// publish a run with -quick, or one whose heading says LOADED. After kill -9, folders named peers*
// may stay in -dir and /dev/shm.
//
// # Rows
//
// Each measurement has a new cluster or engine, with one process for each manager and one for all
// nodes. This program takes the times at the managers' local sockets. The order changes from run to
// run. The names are those of -only:
//   - join: certificates a second from one manager, from a token and an address to a verified
//     certificate. 50 nodes join first.
//   - create1k, create10k: from the call that creates a service until the sole manager says that
//     all tasks run on 100 nodes. Another service is created and removed first.
//   - failover: from SIGKILL of the leader until another manager has committed a secret. Both are
//     tried every 10 ms.
//   - secret: from the call that creates a secret until the 100 tasks that use it run. Each run
//     averages ten secrets after one warm-up. Each takes so little time that one garbage
//     collection, or the growth of a heap, can add 50 %.
//   - write1, write3: secrets of 100 bytes through the leader's socket, after 200 others. The
//     three series run in order on one cluster, so only the first measures newly started managers.
//   - restart: from the start of a locked manager with 1,000 secrets and 10,000 tasks until it has
//     committed a secret. The nodes are stopped meanwhile.
//   - memory: the growth of resident memory, without files, of a process with 500 agents, 10 s
//     after all were ready.
//   - docker20: from the first call until each program has connected to this one, and all show as
//     running. One container runs first. It needs root and dockerd.
//   - cost: memory, idle CPU, the start of 50 tasks and a list, on a real node without an engine
//     and on an engine in swarm mode. docs/reference/measurements.md has the method. It needs root,
//     dockerd and docker. An interrupted run may leave empty cgroups named warden-*.
//   - audited, remote, auditlog: Warden's own benchmarks beside their goals, because SwarmKit has
//     no audit log.
//
// # What is the same
//
// The machine, the sizes, the compiler, the key exchange and the loopback network are the same.
// Managers are complete (daemon.Run and node.Node), sync to the same disk, run no tasks and write
// no log. Nodes are the real agents, whose executors do nothing and whose files are in memory.
// Services have no networks, and a restarted manager finds its files in the page cache. One build
// contains both products, with the newer version of shared libraries such as gRPC.
//
// For docker20, each product is its own program, and the engine has the SwarmKit of its release.
// The image is one static program. Containers have the default logging, and each product's default
// network and confinement.
//
// # What differs
//
// In Warden's favour:
//   - SwarmKit's election timeout is 10 to 20 s, and Warden's 0.5 to 1 s. The second row of
//     failover has the shortest timeout that SwarmKit's raft allows.
//   - SwarmKit passes one change at a time through raft, and Warden all that arrive.
//   - Warden takes a snapshot when it is stopped. SwarmKit takes one every 10,000 entries.
//   - SwarmKit's node writes its key and certificate when it joins, and its agent keeps a database
//     of tasks. Warden's simulated node does neither.
//   - A join is one connection to Warden, and two handshakes with three calls to SwarmKit.
//   - SwarmKit's local socket uses TLS. On Warden's, the kernel identifies the caller.
//   - Warden's containers have no private shared memory.
//
// In SwarmKit's and Docker's favour:
//   - A locked Warden gets its key after its start, and that time counts. SwarmKit gets it before.
//   - Warden seals each secret by itself and again in the log. Its leader checks the committed
//     command like any replica, and stores the result.
//   - Warden collects the garbage of a large heap more often than Go's default, to save memory.
//   - Warden's containers get a second seccomp filter, and wait until the daemon lets them start.
//   - The time of the docker command line is not counted.
package main
