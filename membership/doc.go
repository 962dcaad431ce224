// Package membership keeps raft's configuration in line with the records of nodes, and checks
// whether the removal of a manager would lose the quorum.
//
// A manager is added as a non-voter after its first session, and becomes a voter when it has caught
// up. A demoted or removed manager is taken out of raft, and a demoted one is then recorded as a
// worker. If the majority could depend on that manager, the manager loses its vote beforehand. The
// package also raises the apply version to the newest one that every manager supports.
//
// Package control decides who becomes or stops being a manager. Package liveness tracks the current
// state of the managers.
//
// Invariants: a new leader can continue from the records alone. No manager becomes a voter if that
// would lose the quorum.
//
// # Removing a manager
//
// The removal has three steps:
//
//  1. The leader checks that a majority of the remaining managers answers. If the number of voters
//     is even, it takes the manager's vote.
//  2. The leader commits the command, and the others refuse the node from then on. If the commit
//     fails, the vote is given back.
//  3. The leader removes the node from raft.
//
// Without step 1, a crash before step 3 would leave two managers without a majority for good. With
// an odd number of voters, the majority is the same with and without the manager.
package membership
