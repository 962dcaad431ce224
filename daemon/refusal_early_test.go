package daemon

import (
	"strings"
	"testing"
	"time"

	"warden"
	"warden/ca"
)

// A node with a certificate from a clock that was ahead is not told to leave its cluster.
func TestRefusalOfALeafThatIsNotValidYet(t *testing.T) {
	var a attempts
	for range 2 {
		a.ended(refusal{address: "10.0.0.5:2377", alert: true})
	}
	leaf := ca.Identity{NodeID: warden.NewID(), NotBefore: time.Now()}
	for offset, want := range map[time.Duration]string{-time.Hour: "swarm reset-time", time.Hour: "swarm leave --force"} {
		if hint := warden.HintOf(a.refused(leaf, leaf.NotBefore.Add(offset))); !strings.Contains(hint, want) {
			t.Errorf("refused(%s after the start of the leaf) has the hint %q, want %q in it", offset, hint, want)
		}
	}
}
