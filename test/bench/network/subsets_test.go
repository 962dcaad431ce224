package network

import (
	"fmt"
	"testing"
	"time"

	"warden/test/bed"
)

// BenchmarkSubsets scales a service on 36 real nodes past the size at which nodes get subsets, and
// back. It reports how many tasks one node's port leads to. It fails if a connection breaks while
// the service grows, or if a task sees another address than the client's.
func BenchmarkSubsets(b *testing.B) {
	all, equip := newBed(b)
	client := all.Client("client")
	m, w := all.Cluster(1, 35)
	equip(append(w, client, m[0])...)
	address := fmt.Sprintf("%s:80", w[0].IP)
	reached := func() float64 {
		tasks := map[string]bool{}
		for range 4000 {
			conn, err := client.Dial(address, limit)
			if err != nil {
				b.Fatal(err)
			}
			var answer bed.Answer
			_ = conn.SetDeadline(time.Now().Add(limit))
			_, err = fmt.Fscan(conn, &answer.Server, &answer.Task, &answer.Caller, &answer.Address)
			if conn.Close(); err != nil || answer.Caller != fmt.Sprint(client.IP) {
				b.Fatalf("the answer is %+v, %v; want the caller %s", answer, err, client.IP)
			}
			tasks[answer.Address] = true
		}
		return float64(len(tasks))
	}
	m[0].CtlFor(10*time.Minute, "service", "create", "--detach=false", "--name", "web", "--replicas", "510", "--publish", "80:80",
		"host", bed.EchoPath, "serve", "web", "80")
	for b.Loop() {
		end := client.Crowd(address, 50)
		m[0].Ctl("service", "scale", "--detach=false", "web=520")
		b.ReportMetric(reached(), "tasks-of-520")
		if load := end(); load.Failures > 0 {
			b.Errorf("%d connections broke: %q", load.Failures, load.Failed)
		}
		m[0].Ctl("service", "scale", "--detach=false", "web=510")
		b.ReportMetric(reached(), "tasks-of-510")
	}
}
