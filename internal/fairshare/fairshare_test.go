package fairshare

import (
	"testing"

	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// TestShares checks that a task gets a share of a pool even after many other tasks have taken all
// they can.
func TestShares(t *testing.T) {
	for _, own := range []int{0, 4} {
		p := Pool{Size: 4096}
		var taken []*Claim
		for n := range 200 {
			c := &Claim{Pool: &p, Own: own}
			got := 0
			for ; c.Take(); got++ {
				taken = append(taken, c)
			}
			if got <= own || n == 0 && got != own+241 {
				t.Fatalf("task %d, with %d units of its own, gets %d", n, own, got)
			}
		}
		for _, c := range taken {
			c.Give()
		}
		if p.Used() != 0 {
			t.Errorf("Used() = %d after all units were returned, want 0", p.Used())
		}
	}
}
