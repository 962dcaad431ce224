// Package replay proves that what the managers of every release have stored opens in this source.
// Its tests need no history of the project.
//
//   - TestReplay applies whole raft logs: one of each release, and one of a cluster that has lived
//     through all of them. Every command must get the verdict, the records and the audit root that
//     its release gave it. The test needs no root.
//   - TestColdStart and TestColdStartWithDeadManager start this source's daemons on the state
//     directories of three killed managers of each release.
//
// A failure means that a changed rule lacks its gate (see warden.ApplyVersion). Never record a
// file again to make a test pass.
//
// # Adding a release
//
// Add the release to the list releases, add steps for its features to testdata/story.txt, and run
// this as root in a full git clone:
//
//	go test ./test/replay -run TestRecordings -record -timeout 1h
//
// The command records the files that testdata lacks. It builds the releases that it needs
// (test/upgrade/build.sh), and tells the story to their real daemons. The expected values come
// from testdata/dump, which is compiled inside each release's source. The audit root is checked
// against a checkpoint that the release's daemon has signed. If a step of the story fails, the
// log lacks that step: correct the step, delete the new file, and repeat the command.
//
// The logs have no restore and no recovery, because each of those begins with a snapshot.
package replay
