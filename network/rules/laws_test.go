package rules

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
	"warden/api"
	"warden/network"
)

// summary describes the set elements and routes in a canonical form. It leaves out network numbers
// and backend indexes, which depend on the order of changes.
func (c *cluster) summary(t *rapid.T) map[string]bool {
	all := map[string]bool{}
	names := map[uint32]string{}
	for id, n := range c.numbers {
		names[n] = id
	}
	places := map[string]uint32{}
	for i := range sets {
		for k, v := range c.e.has[i] {
			text := fmt.Sprint(sets[i].name, k, v)
			switch i {
			case setMembers:
				text = fmt.Sprint("member ", names[k[0]], k[1])
			case setNetworks:
				text = fmt.Sprint("network ", k[0], names[v[0]])
			case setVirtualTasks:
				text = fmt.Sprint("virtual task ", k[0], v)
				places[fmt.Sprint("virtual", key{k[0]})]++
			case setPortTasks:
				text = fmt.Sprint("port task ", k[0], k[1], v)
				places[fmt.Sprint("ports", key{k[0], k[1]})]++
			}
			if all[text] {
				t.Fatalf("%s is there twice", text)
			}
			all[text] = true
		}
	}
	for i, tasks := range map[int]int{setVirtual: setVirtualTasks, setPorts: setPortTasks} {
		for k, v := range c.e.has[i] {
			n := places[fmt.Sprint(sets[i].name, k)]
			if v[0] != uint32(sizeOf(int(n))) {
				t.Fatalf("%s %v is of size %d for %d tasks", sets[i].name, k, v[0], n)
			}
			for place := range n { // the indexes must have no gaps
				k := k
				k[len(sets[i].key)] = place
				if _, ok := c.e.has[tasks][k]; !ok {
					t.Fatalf("%s has no place %v of %d", sets[tasks].name, k, n)
				}
			}
		}
	}
	for at, hop := range c.routes.has {
		all[fmt.Sprint("route ", at, hop)] = true
	}
	return all
}

// TestChangesAddUp checks that applying changes one by one gives the same result as applying the
// final state at once. It also checks that the diffs bring a simulated kernel to that result.
func TestChangesAddUp(t *testing.T) {
	scopes := []string{red, blue, network.PortsScope("default")}
	task := func(t *rapid.T) *api.TaskEndpoint {
		n := rapid.IntRange(1, 6).Draw(t, "task")
		return &api.TaskEndpoint{
			TaskId: fmt.Sprint("t", n), Address: to4(0x0ac00100 + uint32(n)).String(),
			ServiceId: fmt.Sprint("s", rapid.IntRange(1, 3).Draw(t, "its service")), Ready: rapid.Bool().Draw(t, "ready"),
			Silent: rapid.SliceOfN(rapid.Just(&api.HostPort{Protocol: api.Protocol_PROTOCOL_TCP, Port: 81}), 0, 1).Draw(t, "silent"), Checked: rapid.Bool().Draw(t, "checked"),
		}
	}
	service := func(t *rapid.T) *api.ServiceEndpoint {
		n := rapid.IntRange(1, 3).Draw(t, "service")
		s := &api.ServiceEndpoint{ServiceId: fmt.Sprint("s", n), VirtualIp: to4(0x0ac80000 + uint32(n+3*rapid.IntRange(0, 1).Draw(t, "another address"))).String()}
		for i := range rapid.IntRange(0, 2).Draw(t, "ports") {
			s.Ports = append(s.Ports, &api.PortConfig{
				Protocol: api.Protocol_PROTOCOL_TCP, Published: uint32(10*n + i), Target: uint32(rapid.IntRange(80, 81).Draw(t, "target")),
				Mode: api.PublishMode(rapid.IntRange(1, 2).Draw(t, "mode")),
			})
		}
		return s
	}
	rapid.Check(t, func(t *rapid.T) {
		s := &network.State{Settings: &api.NetworkSettings{Zone: "default"}}
		known := newCluster(newElements(), newRoutes())
		known.ports, known.e.isNew = network.PortsScope("default"), false
		kernel := newElements()
		attach := func(c *cluster, ids map[int]bool) {
			for n := range ids {
				a := 0x0ac00100 + uint32(n)
				c.attach(&local{Local: Local{TaskID: fmt.Sprint("t", n), Address: to4(a).String(), Networks: []string{red}, Service: "s1"}, netns: "x", address: a})
			}
		}
		here := map[int]bool{}
		for range rapid.IntRange(1, 30).Draw(t, "changes") {
			if n := rapid.IntRange(1, 12).Draw(t, "attached"); n <= 6 {
				if here[n] { // attach it again, as a restarted network process does
					known.detach(known.locals[fmt.Sprint("t", n)])
				}
				here[n] = true
				attach(known, map[int]bool{n: true})
			}
			in := &api.NetworkScope{
				Id: rapid.SampledFrom(scopes).Draw(t, "scope"), Whole: rapid.IntRange(0, 9).Draw(t, "whole") == 0, Dropped: rapid.IntRange(0, 9).Draw(t, "dropped") == 0,
				PutTasks: rapid.SliceOfN(rapid.Custom(task), 0, 3).Draw(t, "tasks"), PutServices: rapid.SliceOfN(rapid.Custom(service), 0, 2).Draw(t, "services"),
				RemoveTasks: rapid.SliceOfN(rapid.SampledFrom([]string{"t1", "t2", "t3"}), 0, 2).Draw(t, "gone"), RemoveServices: rapid.SliceOfN(rapid.Just("s1"), 0, 1).Draw(t, "gone services"),
			}
			for _, s := range in.GetPutServices() { // give each network distinct virtual IPs
				if a, _ := parse4(s.GetVirtualIp()); in.GetId() == blue {
					s.VirtualIp = to4(a + 100).String()
				}
			}
			d, err := s.Take(&api.NetworkSet{Scopes: []*api.NetworkScope{in}})
			if err != nil {
				t.Fatal(err)
			}
			known.apply(s, d)
			gone, come := known.e.diff()
			for i := range sets {
				for _, el := range gone[i] {
					if _, ok := kernel.has[i][el.key]; !ok {
						t.Fatalf("%s %v is deleted, and was not there", sets[i].name, el.key)
					}
					delete(kernel.has[i], el.key)
				}
				for _, el := range come[i] {
					if _, ok := kernel.has[i][el.key]; ok {
						t.Fatalf("%s %v is added, and was there", sets[i].name, el.key)
					}
					kernel.has[i][el.key] = el.value
				}
				if !maps.Equal(kernel.has[i], known.e.has[i]) {
					t.Fatalf("%s in the kernel = %v, want %v", sets[i].name, kernel.has[i], known.e.has[i])
				}
			}
			clear(known.e.changed)
		}
		fresh := newCluster(newElements(), newRoutes())
		fresh.ports = known.ports
		attach(fresh, here)
		fresh.apply(s, s.Everything())
		got, want := known.summary(t), fresh.summary(t)
		if !maps.Equal(got, want) {
			t.Fatalf("after the changes = %v\nfrom the result = %v", slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want)))
		}
	})
}
