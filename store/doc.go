// Package store replicates the state of a cluster among its managers. Commands go in through raft,
// package store/state applies them, and readers get immutable views and bounded watches.
//
// The package does not decide who may ask for a change (packages policy and control) or what should
// run (packages orchestrator and scheduler). The rules in store/state refuse an invalid command
// whoever proposed it. Packages store/sealedlog and store/auditlog encrypt everything that the
// store writes to disk.
//
// The store trusts its Transport to authenticate the other managers, and its Sealer to bind sealed
// data to the place where the data is stored.
//
// References: Ongaro, "Consensus: Bridging Theory and Practice" (2014), and hashicorp/raft v1.8.
//
// # Reads and leases
//
// Reads are linearizable. The leader answers only after a majority has answered calls that began
// after the read (Ongaro, section 6.4). Reports from other managers need the same proof, because
// they extend the leases by which managers serve nodes. A write needs the proof too, so that a
// leader that is cut off refuses it. Within 10 ms of another write, its own commit is the proof.
//
// A lease by the clock would be cheaper, but a paused process can answer after its lease has ended.
//
// # Settings
//
//   - Timeouts of heartbeat, election and lease are 500 ms. store/election.go makes followers
//     notice a silent leader on time. It relies on raft checking at once when its timeout gets
//     shorter (TestElectionFollowsSilence).
//   - A barrier tells followers of a commit, which raft would do only with its next append. In a
//     burst it waits 3 ms, so that it holds up no write.
//   - An append has at most 128 entries, because each may have 1 MiB and raft allows 5 seconds.
//   - A manager takes a snapshot after 2,048 entries or 20,480 record changes. This limits how much
//     a restart replays.
//
// # Corrections of raft
//
// raft trusts its members and its disk. Warden does not fork it, but corrects each problem in the
// transport or the log. The comment of each correction describes raft's fault. With a newer raft,
// run each test without its correction to see whether raft still needs it:
//   - witness: TestAnswersFromBeforeProveNothing.
//   - witness.withhold: TestRemovedGetsNoEntry.
//   - rewindable: TestDiskFullWhereTheLogIsRewound.
//   - The barrier in [Store.RemoveVote]: TestFullDiskRemovesNoVote.
//   - HangUp in store/rafttransport: TestHangUp and TestNobodyStaysConnectedToAnEvictedManager.
//   - Beside in store/rafttransport: TestHeartbeatsThatTakeTheirTurn.
//   - twice in store/rafttransport: TestCallAfterARestart.
//   - pipeline in store/rafttransport: TestPipelineThatNobodyReads.
//   - That package's refusal of calls that do not decode: TestWhatRaftWouldEndTheProcessOver.
//
// After a change of this package or of raft's version, run:
//
//	go test ./store/... ./membership ./liveness
//
// These gaps remain:
//   - A removed server does not get the entry that removes it, and hears of that over its session.
//   - A disk that fills just before a change of membership is not covered. If replacing the log's
//     end fails, such a change may count as not made, and is made again.
//   - A follower may become a candidate in the few instructions between the check in Beside and
//     raft's own.
//   - One call of 160 MiB, which only a manager can send, keeps raft's decoder busy for many
//     seconds.
package store
