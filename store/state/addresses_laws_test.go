package state_test

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// TestAddressLaws creates and removes tasks, nodes, networks and services in a pool so small that
// addresses are reused. No address may ever be held twice, even after the state is restored from a
// snapshot.
func TestAddressLaws(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t)
		w.ok(put(w.s.View().Cluster(), func(c *api.Cluster) { c.AddressPools, c.AddressMaskLength = []string{"192.168.7.0/26"}, 29 }))
		shop := storetest.Attach(storetest.Service("shop", "default"))
		w.ok(store.Put(shop, 0), storetest.Connect(w.worker, storetest.Hash()))
		pick := func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "pick") }
		for i := range rapid.IntRange(40, 80).Draw(t, "steps") {
			v := w.s.View()
			switch what := pick(20); {
			case what < 9:
				task, nodes := storetest.Task(shop, 1), v.Nodes()
				w.apply(store.Put(task, 0), store.Put(storetest.Placed(task, nodes[pick(len(nodes))].Id), 1))
			case what < 14:
				if tasks := v.TasksByService(shop.Id); len(tasks) > 0 {
					w.apply(storetest.Report(tasks[pick(len(tasks))], api.TaskState_TASK_COMPLETE))
				}
			case what < 15:
				n := storetest.Node(fmt.Sprint("n", i), w.workers)
				w.ok(append(storetest.Join(n), storetest.Connect(n, storetest.Hash()))...)
			case what < 16:
				if nodes := v.Nodes(); len(nodes) > 3 {
					n := nodes[pick(len(nodes))]
					w.apply(store.Put(&api.Tombstone{Id: n.Id, Role: n.Role}, 0), store.Delete(n))
				}
			case what < 18:
				if n := v.NetworkByName("net"); n != nil {
					w.apply(store.Put(storetest.Attach(storetest.Service(fmt.Sprint("s", i), "default"), n), 0))
				} else {
					w.apply(store.Put(storetest.Network("net", "default"), 0))
				}
			case what < 19:
				if all := v.Services(); len(all) > 0 {
					if s := all[pick(len(all))]; s.Id != shop.Id {
						w.apply(store.Delete(s))
					}
				}
			default:
				w.s = restored(t, w.s)
			}
			storetest.CheckLaws(t, w.s.View())
		}
	})
}
