package taskspec_test

import (
	"slices"
	"testing"

	"warden"
	"warden/taskspec"
)

// TestChrootFollowsZone checks that no zone refuses a service for the default capability
// SYS_CHROOT, and that a task gets the capability only where its zone allows it.
func TestChrootFollowsZone(t *testing.T) {
	first := taskspec.Container{Confinement: taskspec.ConfinementOrdinary}
	newest, asks, drops := first, first, first
	newest.Edition = warden.PrivilegesVersion
	asks.CapabilityAdd = []string{"SYS_CHROOT"}
	drops.Edition, drops.CapabilityDrop = warden.PrivilegesVersion, []string{"ALL"}
	narrowed := taskspec.Policy{CapabilityDrop: []string{"ALL"}, CapabilityAdd: first.Capabilities()}
	for name, c := range map[string]struct {
		zone             taskspec.Policy
		task             taskspec.Container
		refused, chroots bool
	}{
		"new service":                {task: newest, chroots: true},
		"existing service":           {task: first},
		"existing service that asks": {task: asks, chroots: true},
		"all dropped":                {task: drops},
		"strict":                     {task: taskspec.Container{Edition: warden.PrivilegesVersion}},
		"zone with a list":           {zone: narrowed, task: newest},
		"zone that drops it":         {zone: taskspec.Policy{CapabilityDrop: []string{"SYS_CHROOT"}}, task: newest},
		"asked for in such a zone":   {zone: narrowed, task: asks, refused: true},
	} {
		// The default of an earlier spec does not entitle a service to ask for the capability.
		for _, had := range []*taskspec.Program{nil, {Container: newest}} {
			if err := c.zone.Check("z", taskspec.Program{Container: c.task}, had); (err != nil) != c.refused {
				t.Errorf("%s: Check() = %v, want refused %t", name, err, c.refused)
			}
		}
		if got := slices.Contains(c.zone.Grant(c.task).Capabilities(), "SYS_CHROOT"); !c.refused && got != c.chroots {
			t.Errorf("%s: Grant() has SYS_CHROOT = %t, want %t", name, got, c.chroots)
		}
	}
}

func TestRunsSetuid(t *testing.T) {
	for _, c := range []struct {
		allowed            bool
		image, confinement string
		want               bool
	}{
		{true, "nginx", taskspec.ConfinementOrdinary, true},
		{false, "nginx", taskspec.ConfinementOrdinary, false},
		{true, "nginx", taskspec.ConfinementStrict, false},
		{true, warden.HostImage, taskspec.ConfinementOrdinary, false},
	} {
		granted := taskspec.Policy{Setuid: c.allowed}.Grant(taskspec.Container{Confinement: c.confinement, Setuid: true})
		if got := (taskspec.Program{Image: c.image, Container: granted}).RunsSetuid(); got != c.want {
			t.Errorf("%+v: RunsSetuid() = %t", c, got)
		}
	}
}

func TestNoNewPrivilegesOverrulesTheZone(t *testing.T) {
	granted := taskspec.Policy{Setuid: true}.Grant(taskspec.Container{Confinement: taskspec.ConfinementOrdinary, NoNewPrivileges: true})
	if (taskspec.Program{Image: "nginx", Container: granted}).RunsSetuid() {
		t.Error("RunsSetuid() with NoNewPrivileges = true, want false")
	}
}

func TestEngineCapability(t *testing.T) {
	for _, c := range []struct{ add, network, want string }{
		{"SYS_CHROOT", taskspec.NetworkHost, ""},
		{"NET_RAW", taskspec.NetworkOwn, ""},
		{"NET_RAW", taskspec.NetworkNone, ""},
		{"NET_RAW", taskspec.NetworkHost, "NET_RAW"},
		{"NET_RAW", "", "NET_RAW"},
		{"NET_ADMIN", taskspec.NetworkOwn, "NET_ADMIN"},
	} {
		if got := (taskspec.Container{CapabilityAdd: []string{c.add}}).EngineCapability(c.network); got != c.want {
			t.Errorf("EngineCapability(%q) with %s = %q, want %q", c.network, c.add, got, c.want)
		}
	}
}
