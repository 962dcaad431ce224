// Package liveness tracks which nodes and managers are alive, and whether their clocks agree.
//
// Every manager has a Reporter, which sends the leader its sessions, the descriptions of its nodes,
// and its alarms. The leader's answers renew the manager's Lease, which proves that its replica is
// up to date. On the leader, a Leader receives these reports. It keeps short-lived facts in a Table
// in memory, and commits the rest to the log. Clocks compares the clocks of the managers, and
// timestamps commands.
//
// Other packages act on this knowledge: manager decides who may connect, orchestrator which tasks
// move, and membership who is a member of raft.
//
// Invariants: only the newest session of a node is valid. A manager without a lease sends nothing
// to nodes. With more than one voter, a majority of the managers agrees with the timestamp of each
// command.
//
// # Time
//
// Each command carries a timestamp, so that all replicas derive the same state. Only ResetTime
// lowers it. A leader stamps commands only while a majority's clocks are within 10 seconds of its
// own, and otherwise hands leadership over. It asks for the time at the raft door, which alone
// admits managers whose certificates have expired.
//
// # Nodes and the log
//
// Sessions and heartbeats change every few seconds, so they stay in the leader's memory. A new
// leader treats nodes as unknown for 12 seconds by default, so a change of leader moves no task. A
// node that fails at that moment is noticed up to 12 seconds later, or 32 if the old leader stays
// silent. A node's silence counts only while a manager listens (liveness/silence.go). If many
// nodes fall silent or return, replacements wait (liveness/brake.go, liveness/overload.go).
package liveness
