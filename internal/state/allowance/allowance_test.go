package allowance

import (
	"fmt"
	"testing"
	"time"

	"warden"
)

// After its burst, a node that keeps changing gets one description stored per period. A new node
// never waits, and the accounts of idle nodes are dropped.
func TestAllowanceIsSteady(t *testing.T) {
	const burst = 4
	d := Allowance{Burst: burst, Period: warden.DescribePeriod}
	begun, stores := time.Now(), 0
	now, last := begun, begun
	for i := range 20 * 3600 { // an hour, 20 a second
		now = begun.Add(time.Duration(i) * time.Second / 20)
		if ok, _ := d.Spend("n", fmt.Sprint(i), now); !ok {
			continue
		}
		if stores++; stores > burst+1 && now.Sub(last) < warden.DescribePeriod {
			t.Fatalf("description %d is stored %s after the last", stores, now.Sub(last))
		}
		last = now
	}
	if want := burst + int(time.Hour/warden.DescribePeriod) - 1; stores != want {
		t.Errorf("%d were stored in an hour, want %d", stores, want)
	}
	for i := range 2 * warden.NodesMax { // all at once, then as many once the first are forgotten
		if i == warden.NodesMax {
			now = now.Add(burst * warden.DescribePeriod)
		}
		if ok, _ := d.Spend(fmt.Sprint("node", i), "s", now); !ok {
			t.Fatalf("the first description of node %d has to wait", i)
		}
	}
	if len(d.nodes) > warden.NodesMax {
		t.Errorf("%d accounts are kept", len(d.nodes))
	}
}
