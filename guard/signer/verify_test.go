package signer

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
)

// shop returns a zone with three versions of a secret. The older order of its service follows the
// secret, and the newest order pins version 1.
func shop(t *testing.T) (g *guardtest.Zone, older, newest *guard.Order) {
	g = guardtest.New(t, "pci")
	for range 3 {
		g.Value(&api.ValueLine{Name: "token"}, "x")
	}
	order := func(command string, version uint64) *guard.Order {
		spec := g.Spec("web", command)
		spec.Task.Secrets = []*api.SecretReference{{SecretName: "token", Target: "token", Mode: 0o400, Version: version}}
		return g.Order(spec)
	}
	return g, order("old", 0), order("new", 1)
}

// An honest node is well. Each fault in a node's statement, and each mismatch with the list of
// hosts, has its own verdict.
func TestVerdicts(t *testing.T) {
	g, older, newest := shop(t)
	nonce := bytes.Repeat([]byte{1}, guard.NonceBytes)
	ask := func(keys *guard.Keys, change func(*api.NodeStatement)) *Verdict {
		s := &api.NodeStatement{Nonce: nonce, Zone: "pci", Hostname: "w1", Report: &api.GuardReport{Length: g.Charter.Length(), Pin: g.Charter.Pin().Bytes()},
			Tasks: []*api.StatedTask{{Order: newest.Line(), Values: []*api.ValueLine{{Name: "token", Version: 1}}}}}
		change(s)
		return judge(g.Charter, nonce, &api.VerifyZoneReply{Hostname: "claimed", Statement: must(keys.Attest(s))})
	}
	honest := func(*api.NodeStatement) {}
	if v := ask(g.Keys, honest); !v.Well() || v.Host != "w1" {
		t.Errorf("judge(an honest node) = %+v, want that w1 is well", v)
	}
	unwell := func(v *Verdict, want string) {
		t.Helper()
		wantText(t, fmt.Sprint(v.Well(), v.State, v.Running, v.Problems), "false", want)
	}
	for want, change := range map[string]func(*api.NodeStatement){
		"behind":                   func(s *api.NodeStatement) { s.Report = &api.GuardReport{Length: 1, Pin: g.Charter.PinAt(1).Bytes()} },
		"ahead":                    func(s *api.NodeStatement) { s.Report.Length++ },
		"other branch":             func(s *api.NodeStatement) { s.Report.Length-- },
		"unsigned":                 func(s *api.NodeStatement) { s.Nonce = make([]byte, guard.NonceBytes) },
		"starts no task":           func(s *api.NodeStatement) { s.Report.Trouble = "no key" },
		"(not the newest)":         func(s *api.NodeStatement) { s.Tasks[0] = &api.StatedTask{Order: older.Line()} },
		"network may be outdated":  func(s *api.NodeStatement) { s.NetworkLag = "no state" },
		"(not listed)":             func(s *api.NodeStatement) { s.Tasks[0].Order = nil },
		"token@1 (not the newest)": func(s *api.NodeStatement) { s.Tasks[0].Values = slices.Repeat(s.Tasks[0].Values, 2) },
		"token@2 (not the newest)": func(s *api.NodeStatement) { s.Tasks[0].Values[0].Version = 2 },
	} {
		unwell(ask(g.Keys, change), want)
	}
	g.Sign(func(d *guard.Draft) { d.RemoveValue(g.Charter.Value(false, "token", 1)) })
	unwell(ask(g.Keys, honest), "token@1 (not listed)")
	g, _, newest = shop(t)
	unwell(ask(must(guard.NewKeys("pci")), honest), "unsigned")
	unwell(judge(g.Charter, nonce, &api.VerifyZoneReply{}), "no answer")
	unwell(compareHosts([]*Verdict{ask(g.Keys, honest), ask(g.Keys, honest)}, nil)[0], "duplicate")
	compared := compareHosts([]*Verdict{ask(g.Keys, honest)}, []string{"w2"})
	unwell(compared[0], "not in your list")
	unwell(compared[1], "missing")
}

func TestParseHosts(t *testing.T) {
	if got := ParseHosts([]byte("\ufeffa, b\r\n# c\r\n\"d\" # e")); !slices.Equal(got, []string{"a", "b", "d"}) {
		t.Errorf("ParseHosts = %q, want a, b and d", got)
	}
}

func TestTidyKeepsTheNewestWhateverManagersSay(t *testing.T) {
	g, older, newest := shop(t)
	task := &api.Task{ServiceName: "web", Spec: api.Resolve(older.Spec.Task, func(string) uint64 { return 2 })}
	service := func(state api.UpdateState) Usage {
		return Usage{Services: []*api.Service{{Spec: newest.Spec, Previous: &api.PreviousSpec{Spec: older.Spec, SecretVersions: []uint64{2}}, UpdateStatus: &api.UpdateStatus{State: state}}}}
	}
	for name, c := range map[string]struct {
		usage Usage
		keeps bool
	}{
		"nothing":              {Usage{}, false},
		"a finished update":    {service(api.UpdateState_UPDATE_COMPLETED), false},
		"an unfinished update": {service(api.UpdateState_UPDATE_UPDATING), true},
		"only an old task":     {Usage{Tasks: []*api.Task{task, nil}}, true},
	} {
		d, _ := Tidy(g.Charter, c.usage)
		after := review(g.Charter, func(into *guard.Draft) { *into = *d }).After
		has := func(version uint64) bool { return after.Value(false, "token", version) != nil }
		got := []bool{after.Order(newest.Hash) != nil, has(1), has(3), after.Order(older.Hash) != nil, has(2)}
		if want := []bool{true, true, true, c.keeps, c.keeps}; !slices.Equal(got, want) {
			t.Errorf("Tidy(%s) keeps %v, want %v", name, got, want)
		}
	}
}

func TestTidyWaitsForAChangeInPlace(t *testing.T) {
	g, older, _ := shop(t)
	spec := api.Clone(older.Spec)
	spec.Task.Secrets[0].OnChange, spec.Task.Secrets[0].Signal = api.OnChange_ON_CHANGE_SIGNAL, "SIGHUP"
	g.Order(spec)
	for refreshes, want := range []int{1, 3} {
		task := &api.Task{ServiceName: "web", Spec: api.Resolve(spec.Task, func(string) uint64 { return 3 }), Refreshes: uint32(refreshes),
			DesiredState: api.TaskState_TASK_RUNNING, Status: &api.TaskStatus{State: api.TaskState_TASK_RUNNING}}
		d, _ := Tidy(g.Charter, Usage{Tasks: []*api.Task{task}})
		if got := len(review(g.Charter, func(into *guard.Draft) { *into = *d }).After.Values()); got != want {
			t.Errorf("Tidy(%d unconfirmed changes) keeps %d versions, want %d", refreshes, got, want)
		}
	}
}
