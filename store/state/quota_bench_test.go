package state_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/state/quota"
	"warden/store"
	"warden/store/state"
	"warden/store/storetest"
)

// BenchmarkQuotas measures what quotas add to a write. Each command is first written to a store,
// and then applied to two states in turns. One state has all seven quotas, and the other does not
// even count. The store has one manager and no disk, so no real write is cheaper. The zone has a
// service and a secret for each unit of its size. The metrics are medians, so that other load on
// the machine does not enter them.
//
// The goal is that quotas add less than 3 % to a write.
func BenchmarkQuotas(b *testing.B) {
	for _, size := range []int{10, 9_000} {
		manager := storetest.New(b, store.Wrap(storetest.Cluster(warden.NewID())), store.Wrap(storetest.Zone(warden.DefaultZone)))
		all := limits{}
		for _, name := range quota.Names {
			all[name] = quota.LimitMax
		}
		storetest.Propose(b, manager, put(manager.View().Zone(warden.DefaultZone), func(z *api.Zone) { z.Quotas = all }))
		var services []*api.Service
		var secrets []*api.Secret
		for i := range size {
			s, secret := storetest.Service(fmt.Sprint("s", i), warden.DefaultZone), storetest.Secret(fmt.Sprint("s", i), warden.DefaultZone)
			s.Spec.Task.Env = []string{"LANG=C.UTF-8", "MODE=production", "LISTEN=:8080"}
			s.Spec.Task.Resources = &api.Resources{ReserveNanoCpus: 1e8, ReserveMemoryBytes: 1 << 26}
			storetest.Propose(b, manager, store.Put(s, 0), store.Put(secret, 0), store.Put(storetest.SecretVersion(secret, 1), 0))
			services, secrets = append(services, s), append(secrets, secret)
		}
		for _, c := range []struct {
			name string
			ops  func(v *state.View, n int) ops
		}{
			{"update", func(v *state.View, n int) ops {
				return ops{put(v.Service(services[n%size].Id), func(s *api.Service) { s.Spec.Task.Force++ })}
			}},
			{"scale", func(v *state.View, n int) ops {
				return ops{put(v.Service(services[n%size].Id), func(s *api.Service) { s.Spec.Replicas++ })}
			}},
			{"rotate", func(v *state.View, n int) ops {
				s := v.Secret(secrets[n%size].Id)
				return append(nextVersion(s), remove(v.SecretVersion(s.Id, s.CurrentVersion)))
			}},
			{"task", func(v *state.View, n int) ops { return ops{store.Put(storetest.Task(services[n%size], uint64(n)), 0)} }},
		} {
			b.Run(fmt.Sprintf("%s/%d", c.name, size), func(b *testing.B) {
				states := [2]*state.State{copyOf(b, manager.View()), copyOf(b, manager.View())}
				states[0].StopCounting()
				var writes, applies []time.Duration
				// by which state went first, because the second finds warm caches
				var extra [2][]time.Duration
				for n := 0; b.Loop(); n++ {
					cmd := store.NamedCommand("change", &api.Actor{Kind: "uid", Name: "0"}, c.ops(manager.View(), n)...)
					start := time.Now()
					result, err := manager.Propose(b.Context(), cmd)
					writes = append(writes, time.Since(start))
					data, encoding := proto.Marshal(cmd)
					if err != nil || encoding != nil {
						b.Fatal(err, encoding)
					}
					first, spent := (n+n/size)%2, [2]time.Duration{}
					for turn := range 2 {
						i, start := (first+turn)%2, time.Now()
						if r, _ := states[i].Apply(result.Index, data); r.GetCode() != "" {
							b.Fatal(r)
						}
						spent[i] = time.Since(start)
					}
					applies, extra[first] = append(applies, spent[0]), append(extra[first], spent[1]-spent[0])
				}
				added := (median(extra[0]) + median(extra[1])) / 2
				b.ReportMetric(added, "added-ns/op")
				b.ReportMetric(median(writes), "write-ns/op")
				b.ReportMetric(100*added/(median(writes)-added), "%-of-write")
				b.ReportMetric(100*added/median(applies), "%-of-apply")
			})
		}
	}
}

func median(all []time.Duration) float64 {
	if len(all) == 0 {
		return 0
	}
	return float64(slices.Sorted(slices.Values(all))[len(all)/2])
}

func copyOf(b *testing.B, v *state.View) *state.State {
	var snapshot bytes.Buffer
	if err := v.Write(&snapshot); err != nil {
		b.Fatal(err)
	}
	s, err := state.Read(&snapshot)
	if err != nil {
		b.Fatal(err)
	}
	return s
}
