package e2e

import (
	"fmt"
	"testing"
	"time"

	"warden/test/testcluster"
)

// BenchmarkLeaseFailover cuts the power of the host that runs a service with a lease, in a cluster
// of three managers and two workers. That host is a worker, or the leader. In the second case, the
// worker that takes over also loses its session. s/beyond-lease is the mean time until the
// replacement has written its first line, less the lease.
//
// The goal is at most 15 s. Limit: the leader's margin of 5 s, less the age of the last renewal. A
// new leader knows no such age, and counts from its election.
func BenchmarkLeaseFailover(b *testing.B) {
	const goal = 15 * time.Second
	for _, dies := range []string{"worker", "leader"} {
		for _, lease := range []time.Duration{10 * time.Second, time.Minute} {
			b.Run(fmt.Sprintf("%s/lease=%gs", dies, lease.Seconds()), func(b *testing.B) {
				var sum, worst time.Duration
				for b.Loop() {
					beyond := failOver(b, dies == "leader", lease) - lease
					sum, worst = sum+beyond, max(worst, beyond)
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(sum.Seconds()/float64(b.N), "s/beyond-lease")
				b.ReportMetric(worst.Seconds(), "s/beyond-lease-max")
				if worst > goal {
					b.Errorf("the service was back %s after its lease, want at most %s", worst, goal)
				}
			})
		}
	}
}

// failOver returns for how long a service writes nothing after its host has lost power.
func failOver(b *testing.B, isLeader bool, lease time.Duration) time.Duration {
	w := newWriterBed(b, 3)
	defer w.End()
	host, spare := w.workers[0], w.workers[1]
	if isLeader {
		host = w.leader()
	}
	w.prefer(host, w.Others(host)...)
	w.create("db", "--exclusive-lease "+lease.String())
	w.awaitLines(host, "db")
	w.prefer(spare)
	old, began := w.newest("db").writer, time.Now()
	host.PowerOff()
	testcluster.Until(b, "the replacement writes", func() bool { return w.newest("db").writer != old })
	return time.Since(began)
}
