package bench

import (
	"fmt"
	"runtime"
	"testing"

	"warden/api"
)

// BenchmarkGrowth creates a service with ten tasks for each node, in a new cluster of three
// managers, and waits until the leader shows all tasks running. The costs are for one task, so they
// are equal for all sizes unless one grows faster than the cluster. More than one record for each
// task means that nodes were taken for down.
func BenchmarkGrowth(b *testing.B) {
	for _, nodes := range []int{300, 3000} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) {
			tasks, sums := 10*nodes, map[string]float64{}
			for b.Loop() {
				b.StopTimer()
				f, c := newFleet(b), newCluster(b, 3)
				f.join(c, nodes, 64, true)
				f.open()
				c.awaitReady(f.ids)
				before := costs(f, c)
				b.StartTimer()
				reply := call[api.ChangeReply](c, api.Control_CreateService_FullMethodName, service("s", tasks, "host"))
				c.awaitTasks(reply.GetId(), tasks, running)
				b.StopTimer()
				for unit, cost := range costs(f, c) {
					sums[unit] += cost - before[unit]
				}
				f.client.Close()
				c.close()
				b.StartTimer()
			}
			for unit, sum := range sums {
				b.ReportMetric(sum/float64(b.N*tasks), unit+"/task")
			}
		})
	}
}

// costs returns what the cluster has used so far, by unit.
func costs(f *fleet, c *cluster) map[string]float64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	v := c.leader().m.Store().View()
	all := map[string]float64{
		"µs-managers-cpu": float64(cpu(c.b).Microseconds()), "µs-nodes-cpu": float64(f.cpu().Microseconds()),
		"KiB-allocated": float64(m.TotalAlloc) / 1024, "commands": float64(v.Index()),
	}
	for t := range v.EachTask("") {
		all["records"]++
		all["writes"] += float64(t.GetMeta().GetVersion())
	}
	return all
}
