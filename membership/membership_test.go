package membership

import (
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/liveness"
)

func TestQuorumWithout(t *testing.T) {
	for _, c := range []struct {
		voters, silent []string
		ok             bool
	}{
		{nil, nil, false},
		{[]string{"a"}, nil, true},
		{[]string{"a"}, []string{"a"}, false},
		{[]string{"a", "b"}, nil, true},
		{[]string{"a", "b"}, []string{"b"}, false},
		{[]string{"a", "b", "c", "d"}, []string{"d"}, true},
		{[]string{"a", "b", "c", "d"}, []string{"c", "d"}, false},
		{[]string{"a", "b", "c", "d", "e"}, []string{"d", "e"}, true},
	} {
		err := quorumWithout("x", c.voters, c.silent)
		if (err == nil) != c.ok || err != nil && (warden.CodeOf(err) != warden.CodeNoQuorum || warden.HintOf(err) == "") {
			t.Errorf("quorumWithout(%v, %v) = %v", c.voters, c.silent, err)
		}
	}
}

func TestCommonRules(t *testing.T) {
	now := time.Now()
	const manager = api.Role_ROLE_MANAGER
	managers := []*api.Node{
		{Id: "a", Role: manager, DesiredRole: manager},
		{Id: "b", Role: manager, DesiredRole: manager},
		{Id: "demoted", Role: manager, DesiredRole: api.Role_ROLE_WORKER},
	}
	fresh := func(version uint32) liveness.Report { return liveness.Report{At: now, ApplyVersion: version} }
	for name, c := range map[string]struct {
		reports map[string]liveness.Report
		want    uint32
	}{
		"all know them":        {map[string]liveness.Report{"a": fresh(2), "b": fresh(2)}, 2},
		"one is of before":     {map[string]liveness.Report{"a": fresh(2), "b": fresh(1)}, 1},
		"one has not reported": {map[string]liveness.Report{"a": fresh(2)}, 0},
		"one is down":          {map[string]liveness.Report{"a": fresh(2), "b": {At: now.Add(-time.Minute), ApplyVersion: 2}}, 0},
		"both are newer":       {map[string]liveness.Report{"a": fresh(warden.ApplyVersion + 1), "b": fresh(warden.ApplyVersion + 1)}, warden.ApplyVersion},
	} {
		reported := func(id string) (liveness.Report, bool) { r, ok := c.reports[id]; return r, ok }
		if got := commonRules(managers, reported, now); got != c.want {
			t.Errorf("%s: commonRules = %d, want %d", name, got, c.want)
		}
	}
}
