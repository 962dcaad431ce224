package state_test

import (
	"testing"

	"warden"
	"warden/store"
	"warden/store/storetest"
)

// TestCapitals applies each command to a state with the network "back", the service "db" with the
// alias "sql" in that network, and the secret "open".
func TestCapitals(t *testing.T) {
	back := storetest.Network("back", "default")
	service := func(name string, aliases ...string) ops {
		s := storetest.Attach(storetest.Service(name, "default"), back)
		s.Spec.Task.Network.Networks[0].Aliases = aliases
		return ops{store.Put(s, 0)}
	}
	file := func(name string, config bool) ops {
		s := storetest.Secret(name)
		s.CurrentVersion, s.Config = 0, config
		return ops{store.Put(s, 0)}
	}
	network := func(name string) ops { return ops{store.Put(storetest.Network(name, "default"), 0)} }
	for _, c := range []struct {
		name string
		ops  ops
		want warden.Code
	}{
		{"a service", service("Shop"), ""},
		{"an alias", service("shop", "Cart", "SHOP"), ""},
		{"a network", network("Front"), ""},
		{"a secret", file("DB_PASSWORD", false), ""},
		{"a config with the name of a secret", file("Open", true), ""},
		{"a zone", ops{store.Put(storetest.Zone("Edge"), 0)}, warden.CodeInvalid},
		{"the Kelvin sign", service("\u212aey"), warden.CodeInvalid},
		{"a service like a service", service("DB"), warden.CodeExists},
		{"two services in one command", append(service("Shop"), service("shop")...), warden.CodeExists},
		{"a service like an alias", service("SQL"), warden.CodeExists},
		{"an alias like a service", service("shop", "Db"), warden.CodeExists},
		{"an alias like another service's", service("shop", "Sql"), warden.CodeExists},
		{"two aliases", service("shop", "cart", "Cart"), warden.CodeInvalid},
		{"a reserved alias", service("shop", "Tasks.db"), warden.CodeInvalid},
		{"a network like a network", network("BACK"), warden.CodeExists},
		{"a reserved network", network("Host"), warden.CodeInvalid},
		{"a secret like a secret", file("Open", false), warden.CodeExists},
	} {
		for _, version := range []uint32{warden.CapitalsVersion - 1, warden.CapitalsVersion} {
			w, want := newWorldOf(t, version), c.want
			if version < warden.CapitalsVersion {
				want = warden.CodeInvalid
			}
			w.ok(store.Put(back, 0))
			w.ok(service("db", "sql")...)
			if r := w.apply(c.ops...); warden.Code(r.Code) != want {
				t.Errorf("%s, version %d: apply = %q [%s], want [%s]", c.name, version, r.Text, r.Code, want)
			}
			storetest.CheckLaws(t, w.s.View())
		}
	}
}

// An older node would refuse its whole assignment because of one such task.
func TestCapitalsStayOffOlderNodes(t *testing.T) {
	w := newWorld(t)
	old := storetest.Node("old", w.workers)
	old.Description.ApplyVersion = warden.CapitalsVersion - 1
	back := storetest.Network("Back", "default")
	w.ok(storetest.Join(old)...)
	w.ok(store.Put(back, 0), storetest.Connect(old, hash(1)), storetest.Connect(w.worker, hash(2)))
	for _, c := range []struct {
		name, alias string
		want        warden.Code
	}{{"Shop", "a", warden.CodeNoFit}, {"cart", "B", warden.CodeNoFit}, {"plain", "c", ""}} {
		s := storetest.Attach(storetest.Service(c.name, "default"), back)
		s.Spec.Task.Network.Networks[0].Aliases = []string{c.alias}
		w.ok(store.Put(s, 0))
		w.ok(store.Put(storetest.Placed(storetest.Task(s, 1), w.worker.Id), 0))
		if r := w.apply(store.Put(storetest.Placed(storetest.Task(s, 2), old.Id), 0)); warden.Code(r.Code) != c.want {
			t.Errorf("placing %s with the alias %s on an older node = %q [%s], want [%s]", c.name, c.alias, r.Text, r.Code, c.want)
		}
	}
}
