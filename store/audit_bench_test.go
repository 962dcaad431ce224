package store_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// auditedVersions are the last apply version without an audit log and the first with one.
var auditedVersions = [2]uint32{warden.AuditVersion - 1, warden.AuditVersion}

func genesisOf(version uint32, clusterID, nodeID string) []*api.Operation {
	ops := storetest.Genesis(clusterID, nodeID)
	ops[0].GetPut().GetObject().GetCluster().ApplyVersion = version
	return ops
}

// serviceUpdate returns the operation that changes the image and a variable of a service.
func serviceUpdate(name int, version uint64) *api.Operation {
	s := storetest.Service(fmt.Sprint("s", name), warden.DefaultZone)
	s.Id, s.Spec.Task.Image = fmt.Sprintf("%025d", name), fmt.Sprint("registry.example/shop/web:", version)
	s.Spec.Task.Env = []string{"LANG=C.UTF-8", "MODE=production", "LISTEN=:8080", fmt.Sprint("BUILD=", version)}
	return store.Put(s, version)
}

// BenchmarkAuditedApply applies the same update of a service to a state without an audit log and to
// a state with one, in turns.
func BenchmarkAuditedApply(b *testing.B) {
	var states [2]*store.State
	var spent [2]time.Duration
	for i, version := range auditedVersions {
		states[i] = store.NewState()
		states[i].Apply(1, marshal(b, genesisOf(version, warden.NewID(), warden.NewID())...))
	}
	for n := uint64(0); b.Loop(); n++ {
		data := marshal(b, serviceUpdate(0, n))
		for turn := range uint64(2) {
			i, start := (n+turn)%2, time.Now()
			if r, _ := states[i].Apply(n+2, data); r.GetCode() != "" {
				b.Fatal(r)
			}
			states[i].View()
			spent[i] += time.Since(start)
		}
	}
	b.ReportMetric(float64(spent[0])/float64(b.N), "plain-ns/op")
	b.ReportMetric(float64(spent[1])/float64(b.N), "audited-ns/op")
}

// BenchmarkAuditedWrites updates services on two clusters of three managers, with real files and
// TLS over loopback. Only one cluster has an audit log. The clusters take short turns, so that both
// meet the same load on the machine. cpu-ratio is the ratio that holds if only the CPU limits them.
//
// The goal is 0.9 of the rate without records.
func BenchmarkAuditedWrites(b *testing.B) {
	const writesATurn = 4 // by each client
	for _, clients := range []int{1, 16, 128} {
		b.Run(fmt.Sprintf("%dclients", clients), func(b *testing.B) {
			var leaders [2]*store.Store
			var spent, used [2]time.Duration
			for i, version := range auditedVersions {
				p := newPeers(b, 3)
				leaders[i] = p.bootstrapWith(genesisOf(version, p.id, p.all[0].id), nil).store
			}
			for round := uint64(0); b.Loop(); round++ {
				for turn := range uint64(2) {
					i, start, before := (round+turn)%2, time.Now(), cpu()
					var wg sync.WaitGroup
					for client := range clients {
						wg.Go(func() {
							for n := range uint64(writesATurn) {
								cmd := store.NamedCommand("update service", store.System("test", ""), serviceUpdate(client, round*writesATurn+n))
								if _, err := leaders[i].Propose(b.Context(), cmd); err != nil {
									b.Error(err)
									return
								}
							}
						})
					}
					wg.Wait()
					used[i] += cpu() - before
					spent[i] += time.Since(start)
				}
			}
			writes := float64(b.N * clients * writesATurn)
			b.ReportMetric(writes/spent[0].Seconds(), "plain-writes/s")
			b.ReportMetric(writes/spent[1].Seconds(), "audited-writes/s")
			b.ReportMetric(spent[0].Seconds()/spent[1].Seconds(), "ratio")
			b.ReportMetric(used[0].Seconds()/used[1].Seconds(), "cpu-ratio")
		})
	}
}
