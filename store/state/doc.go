// Package state holds the replicated state of a cluster and the rules that change it. A State takes
// encoded commands and returns their results. A View is an immutable copy of the state for readers.
//
// The package knows nothing of raft, disks or networks: package store replicates the commands and
// applies them in log order. Packages policy and control decide who may ask for a change, and
// packages orchestrator and scheduler decide what should run. The rules here refuse an invalid
// command whoever proposed it, so that the leader is trusted no more than necessary. Secret values
// and keys are already sealed when they arrive in a record.
//
// These invariants always hold:
//   - A result depends only on the command and the state, and never on a clock, on randomness or on
//     the order of a map.
//   - A command is applied completely or not at all.
//   - Any bytes produce a result and never a panic.
//   - A request ID is applied once.
//
// The text of a refusal is stored with its result, so the text must depend only on the command and
// the state. Its wording may change between releases, because no rule reads it and replicas never
// compare it: it only answers a repeated request. Its code must not change. Neither must the
// leading operation, such as "putting service ID: ", which released versions of Warden parse.
//
// The rules are functions of a transaction (tx). Most of them take the stored record as old, which
// is nil for a creation, and the proposed record as next. Labels such as I1 and I6 name the
// security invariants that the manual lists.
package state
