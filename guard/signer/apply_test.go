package signer

import (
	"strings"
	"testing"

	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
)

// planOf returns an empty plan for managers that have only the zone's first entry, and a past in
// which the zone's last entry has signed the newest order of service web.
func planOf(g *guardtest.Zone) (*Plan, *past) {
	last := guard.EntryOf(g.Entries[len(g.Entries)-1])
	return &Plan{zone: &Zone{charter: g.Charter}, charter: g.Charter, has: 1}, &past{signed: map[string]*api.CharterEntry{"web": last}}
}

// During the hold, the nodes know better than the backup which order a service has.
func TestTheNodesDecideWhichOrderStays(t *testing.T) {
	g := guardtest.New(t, "pci")
	g.Order(g.Spec("web", "old"))
	g.Order(g.Spec("web", "new"))
	last, older := g.Charter.Orders("web")[0], g.Charter.Orders("web")[1]
	for name, c := range map[string]struct {
		runs, want *guard.Order
		seen       uint64
	}{
		"no task":                          {nil, last, 3},
		"the newest order":                 {last, last, 3},
		"an older order":                   {older, older, 3},
		"an older order, on a node behind": {older, last, 2},
	} {
		p, s := planOf(g)
		s.runs, s.seen = map[string]*guard.Order{"web": c.runs}, c.seen
		if got := must(s.order(t.Context(), p, &api.Service{Spec: last.Spec}, last, "web")); got != c.want {
			t.Errorf("order(%s) = %q, want %q", name, got.Spec.Task.Command, c.want.Spec.Task.Command)
		}
	}
}

func TestAPlanSaysWhetherTasksAreReplaced(t *testing.T) {
	g := guardtest.New(t, "pci")
	g.Value(&api.ValueLine{Name: "token"}, "x")
	signed := func(command, team string) *api.Service {
		spec := g.Spec("web", command)
		spec.Labels = map[string]string{"team": team}
		spec.Task.Secrets = []*api.SecretReference{{SecretId: "id", SecretName: "token", Target: "token", Mode: 0o400}}
		g.Order(spec)
		return &api.Service{Spec: spec}
	}
	otherCommand, otherLabel, current := signed("old", "shop"), signed("new", "ops"), signed("new", "shop")
	for name, c := range map[string]struct {
		stored        *api.Service
		rotated, want bool
	}{
		"another command":  {otherCommand, false, true},
		"another label":    {otherLabel, false, false},
		"the newest order": {current, false, false},
		"a rotated secret": {current, true, true},
	} {
		p, s := planOf(g)
		p.rotated = map[string]bool{"id": c.rotated}
		must(p.service(t.Context(), s, "web", c.stored))
		if strings.Contains(strings.Join(p.Changes, ""), "replaces 1 task") != c.want {
			t.Errorf("service(%s) plans %q, want a replaced task: %t", name, p.Changes, c.want)
		}
	}
}

func TestOnlyAChangedServiceCanLoseItsRollback(t *testing.T) {
	g := guardtest.New(t, "pci")
	g.Order(g.Spec("web", "old"))
	g.Order(g.Spec("web", "new"))
	for _, updates := range []bool{false, true} {
		p, s := planOf(g)
		s.forgotten = true
		s.warnOfGaps(p, []serviceStep{{order: g.Charter.Orders("web")[0], stored: &api.Service{}, updates: updates}})
		if warns := len(p.Warnings) > 0; warns != updates {
			t.Errorf("warnOfGaps(a stored service, updated: %t) = %q", updates, p.Warnings)
		}
	}
}
