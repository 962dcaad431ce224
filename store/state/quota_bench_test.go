package state_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/quota"
	"warden/store"
	"warden/store/state"
	"warden/store/storetest"
)

// BenchmarkQuotas applies the same commands to two states in turns. One has all seven quotas, and
// the other does not even count. The zone has a service and a secret for each unit of its size. The
// metrics are medians, so that other load on the machine does not enter them. They cover only the
// apply, which is a small part of a write; store.BenchmarkWrites measures the whole.
func BenchmarkQuotas(b *testing.B) {
	for _, size := range []int{10, 9_000} {
		w := newWorld(b)
		all := limits{}
		for _, name := range quota.Names {
			all[name] = quota.LimitMax
		}
		w.ok(put(w.s.View().Zone(warden.DefaultZone), func(z *api.Zone) { z.Quotas = all }))
		var services []*api.Service
		var secrets []*api.Secret
		for i := range size {
			s, secret := storetest.Service(fmt.Sprint("s", i), warden.DefaultZone), storetest.Secret(fmt.Sprint("s", i), warden.DefaultZone)
			s.Spec.Task.Env = []string{"LANG=C.UTF-8", "MODE=production", "LISTEN=:8080"}
			s.Spec.Task.Resources = &api.Resources{ReserveNanoCpus: 1e8, ReserveMemoryBytes: 1 << 26}
			w.ok(store.Put(s, 0), store.Put(secret, 0), store.Put(storetest.SecretVersion(secret, 1), 0))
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
				states, spent := [2]*state.State{restored(b, w.s), restored(b, w.s)}, [2][]time.Duration{}
				states[0].StopCounting()
				for n := 0; b.Loop(); n++ {
					data, err := proto.Marshal(store.NamedCommand("change", &api.Actor{Kind: "uid", Name: "0"}, c.ops(w.s.View(), n)...))
					if err != nil {
						b.Fatal(err)
					}
					// The third state plans the commands, so that neither of the two is warmer.
					w.index++
					w.s.Apply(w.index, data)
					for turn := range 2 {
						i, start := (n+n/size+turn)%2, time.Now()
						if r, _ := states[i].Apply(w.index, data); r.GetCode() != "" {
							b.Fatal(r)
						}
						spent[i] = append(spent[i], time.Since(start))
					}
				}
				slices.Sort(spent[0])
				slices.Sort(spent[1])
				plain, counted := float64(spent[0][b.N/2]), float64(spent[1][b.N/2])
				b.ReportMetric(plain, "plain-ns/op")
				b.ReportMetric(counted-plain, "added-ns/op")
				b.ReportMetric(100*(counted/plain-1), "added-%")
			})
		}
	}
}
