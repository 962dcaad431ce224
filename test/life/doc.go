// Package life tests a year in a cluster's life. One cluster of real daemons (test/bed) has all
// features on at once, and goes through randomly drawn events. The test judges the cluster as its
// users would.
//
// The cluster is built with the last release (cluster_test.go), and its first episode is the
// upgrade. From then on, two secrets renew themselves every few seconds (rounds_test.go), tasks
// print lines for a syslog receiver (logs_test.go), and the managers are asked for the usage of
// tasks (usage_test.go). The client also calls over IPv6, and tasks try a forbidden IPv6 address
// (ipv6_test.go). An episode has up to three overlapping events (events_test.go,
// application_test.go, egress_test.go, keys_test.go, passwords_test.go, removal_test.go,
// restore_test.go and volumes_test.go). When the events are over, an operator does what `status`
// and the manual say (operator_test.go). Once the cluster has settled, the verdicts
// (verdicts_test.go) compare what users saw (watch_test.go) with what the events explain
// (excuses_test.go). The story has no Docker Engine and no images, and its reboots lose no unsynced
// writes.
//
// The verdicts check that no stored row is lost or missing from a backup, nothing broke without a
// cause, `status` told the truth, removed nodes get nothing, no old secret returned, no forbidden
// connection stayed open, each line arrived or has a gap, each task has figures, and nothing keeps
// growing. `make test-stories` also damages the cluster on purpose, and checks that each verdict
// objects.
//
// A thief keeps the secrets, keys, identities and tokens of evicted hosts and removed operators,
// and tries them after every later episode (thief_test.go, loot_test.go). `status` must name
// whatever still works. The thief does not use a guarded zone's key, and signs nothing with a
// manager's CAs. After each episode, a CI job also signs on and meets its zone's quota
// (signon_test.go).
//
// A team's ordinary application follows no recipe: its password is a file beside its stack file,
// and its programs exit when a login fails. The team rotates the password by hand or in the file,
// and a CI job deploys the files after every episode (application_test.go). No task may get a
// stolen password unless `status` names it. Every rotation must end with all tasks on the new
// password, by itself or through the step of a finding (rotations_test.go).
//
// A tired operator takes the wrong file, omits the zone, drains the database's host, leaves a
// manager locked, repeats commands, presses Ctrl-C, and pastes the first hint (slips_test.go). No
// row may be lost for good, and no node, grant or rule of a zone may have changed afterwards.
//
// To cover a new feature, add a row to one of these tables: services, events, advice or verdicts.
//
// TestYear is the short run. `make life` runs one year after the other, each with a new seed. A
// failure prints the seed and the timeline, and keeps the logs and disks of all hosts. The seed
// repeats the events, their order and their lengths, but not the choices of the product, such as
// the leader:
//
//	WARDEN_BED_SEED=N make life
//
// To repeat episodes from a failure's timeline:
//
//	make life EVENTS='full disk + wrong clock for 8s, remove a host for 0s'
package life
