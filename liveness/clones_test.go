package liveness

import (
	"slices"
	"strings"
	"testing"
	"time"

	"warden/api"
)

func TestClonesAtTwoManagers(t *testing.T) {
	// A step is one report, a second after the last. Sessions whose names begin alike have one
	// address.
	type step struct {
		claim, outlived string
		silent          time.Duration // since the claimed session last answered
	}
	for name, c := range map[string]struct {
		steps []step
		want  []clone
	}{
		"two daemons take turns": {
			[]step{{claim: "a1"}, {claim: "b1"}, {outlived: "a1"}, {claim: "a2"}, {outlived: "b1"}, {}},
			[]clone{{"n", "a", "b"}},
		},
		"the loser gives up": {
			[]step{{claim: "a1"}, {claim: "b1"}, {outlived: "a1"}, {}, {}, {claim: "b1"}, {claim: "b1"}},
			[]clone{{"n", "a", "b"}},
		},
		"a node flaps and moves": {
			steps: []step{{claim: "a1"}, {claim: "b1"}, {claim: "a2"}, {claim: "b2"}, {}, {}, {}, {claim: "b2"}},
		},
		"a new leader hears of a dead session last": {
			steps: []step{{claim: "b1"}, {claim: "a1", silent: time.Second}, {outlived: "b1"}, {}, {}, {claim: "a1", silent: 5 * time.Second}, {claim: "b2"}, {}, {}, {}, {claim: "b2"}},
		},
	} {
		table, now := newTable(), time.Now()
		var got []clone
		for _, s := range c.steps {
			now = now.Add(time.Second)
			if s.claim != "" {
				report := says(s.claim, s.silent)
				report.Claims[0].Ip = s.claim[:1]
				table.Take("manager of "+s.claim, report, now)
			}
			got = append(got, table.clones(strings.Fields(s.outlived), now)...)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: clones = %v, want %v", name, got, c.want)
		}
		if table.clones(nil, now.Add(2*lostKept)); len(table.takeovers) > 0 {
			t.Errorf("%s: %d takeovers are never forgotten", name, len(table.takeovers))
		}
	}
}

func TestAlarmNamesTheAddressesOfAClone(t *testing.T) {
	for other, want := range map[string]string{"192.0.2.1": "at 192.0.2.1 and 192.0.2.2", "192.0.2.2": "both at 192.0.2.2"} {
		var alarms Alarms
		alarms.Cloned("n", "192.0.2.2", other)
		table := newTable()
		table.Take("m", &api.ReportRequest{Alarms: alarms.Recent(time.Now())}, time.Now())
		if got := table.alarm("n"); !strings.Contains(got, want) {
			t.Errorf("alarm = %q, want %q in it", got, want)
		}
	}
}
