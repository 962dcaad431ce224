// Package adversary attacks whole clusters of real daemons, each attack by a program or code that
// speaks the protocol at the real doors, and wants three things of each: that it fails, that it is
// counted where there is something of ours that could count it, and that honest work (a secret is
// made, nodes are listed, a node joins, a task starts) goes on without an error in about its normal
// time, measured beside it and in the same run. It has no code of its own but the intruder, a
// program that floods and that looks around as a local user or a task.
//
// Each item names an adversary, its tests, and the doors and codes under which it is counted:
//
//   - Worker's token for a manager, another's CSR: TestAdversaries/StolenTokenOfAnotherRole, e2e
//     TestTokensRefused. Counted as: join wrong-key, binding; peer, raft, control wrong-role.
//   - Replays a join: TestAdversaries/ReplayedJoin, join TestReplayOnAnotherConnection. Counted as:
//     join unauthentic, unknown-token.
//   - Man in the middle at join: TestAdversaries/ManInTheMiddle, join TestRelayInTheMiddle. Counted
//     as: join unknown-token where it reaches a manager.
//   - Reports other nodes' tasks: TestAdversaries/OtherNodesTasks, dispatcher TestReportsOfOthers.
//     Counted as: node denied.
//   - Claims another zone, label, host name or ID: TestAdversaries/AnotherZoneLabelOrID. Counted
//     as: node unauthentic; what a node says of itself is not refused, but not believed.
//   - Describes itself anew with each session: TestAdversaries/Descriptions, manager
//     TestDescriptionsCostTheLogLittle. Counted as: node limited.
//   - Holds connections after its eviction: TestAdversaries/HeldAfterEviction, e2e
//     TestI4EvictionOfAHostileNode. Counted as: node evicted.
//   - Demoted manager, old certificate, every door: TestAdversaries/DemotedManager, e2e TestDoors.
//     Counted as: peer, raft, control wrong-role.
//   - Stranger or node at the operators' door, operator at a node's door, invitation used to join:
//     TestAdversaries/OperatorAtWrongDoors, manager TestFloodOfStrangers. Counted as: control
//     denied, wrong-role; node, peer, raft unauthentic; join wrong-role.
//   - Removed operator with open streams: TestAdversaries/OperatorRemoved. Counted as: control
//     denied.
//   - Holds an operator's replaced key: TestAdversaries/OperatorKeyReplaced. Counted as: control
//     wrong-key, with an alarm.
//   - Operator who stays at a manager that is cut off: TestAdversaries/OperatorAtCutOffManager.
//     Counted as: control unavailable.
//   - 10,000 half-open connections: TestAdversaries/Floods/HalfOpen. Counted as: none unavailable.
//   - Slow-loris, garbage, giants without certificate: TestAdversaries/Floods/WithoutCertificate,
//     e2e TestFloodWithoutACertificate. Counted as: none unavailable, invalid; node too-large; join
//     limited, invalid, too-large.
//   - The same with a worker's, 1,000 connections: TestAdversaries/Floods/Worker, e2e
//     TestFloodOfSessions. Counted as: node limited, unavailable, too-large.
//   - The same with a manager's, 10,000 streams: TestAdversaries/Floods/Manager. Counted as: peer
//     too-large; raft invalid, too-large.
//   - Local user who is not root: TestAdversaries/OnTheNode/LocalUser. Counted as: the kernel
//     refuses: nothing of ours sees it.
//   - Task after another task's secrets: TestAdversaries/OnTheNode/TaskAgainstTask,
//     TestContainerAgainstContainer. Counted as: the same.
//
// TestHostileManager stands apart. Its attacker has all keys of the cluster, and attacks the nodes
// and the signer of a guarded zone. The files siege*_test.go belong to that test.
package adversary
