package finding

import "warden/policy"

// These kinds are about the hosts that exclusive services wait for. None has the severity Problem,
// because TasksMissing reports a problem as soon as a task waits.
var (
	confirmOff = asAdmin("Once the host is really off, confirm that. A wrong confirmation lets two tasks write to one folder",
		"wardenctl node confirm-off $Node")

	WriterLost = declare(Warning, "writer-lost", Kind{
		Text:     "node $Host may still run these tasks of exclusive services, so no successor starts: $Tasks",
		Advice:   "$How",
		Remedies: []Remedy{AskDaemon, Unlock, confirmOff},
		Manual:   "start/incident.md#a-lost-writer"})
	WriterUnknown = declare(Warning, "writer-unknown", Kind{
		Text: "node $Host may run tasks that the cluster has lost track of in a restore or a recovery, " +
			"so new tasks of these exclusive services wait: $Services",
		Advice:   "$How",
		Remedies: []Remedy{confirmOff},
		Manual:   "operate/failures.md#after-a-recovery"})
	LeaseEnded = declare(Note, "lease-ended", Kind{
		Text: "in the last hour, a task of these services was killed at the end of its lease, " +
			"because its node had reached no leader with a quorum: $Services",
		Remedies: []Remedy{SeeTasks,
			do(policy.Deploy, "If such gaps are usual, lengthen the lease, which replaces the task and slows a failover",
				"wardenctl service update --exclusive-lease $Duration $Service")},
		Manual: "run/volumes.md#failover-on-shared-storage"})
)
