package plane

import (
	"slices"
	"testing"

	"github.com/google/nftables"

	"warden/api"
	"warden/test/wire"
)

// TestSavedTableOnAnIdleNode boots a host with a saved ruleset on a node that has no tasks or
// published ports. The saved table must be removed, or it would keep capturing connections to the
// ports that were published when it was saved.
func TestSavedTableOnAnIdleNode(t *testing.T) {
	for name, act := range map[string]func(*testing.T, *reconciler){
		"connect": func(t *testing.T, rc *reconciler) { give(t, rc, func(*api.NetworkSettings) {}) },
		"disconnect": func(t *testing.T, rc *reconciler) {
			if err := rc.remove(); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			wire.NeedRoot(t)
			t.Chdir(t.TempDir())
			conn := &nftables.Conn{}
			saved := conn.AddTable(&nftables.Table{Family: nftables.TableFamilyIPv4, Name: "warden"})
			conn.AddChain(&nftables.Chain{Table: saved, Name: "stale"})
			if err := conn.Flush(); err != nil {
				t.Fatal(err)
			}
			act(t, unattended(t))
			chains, err := conn.ListChains()
			if err != nil || slices.ContainsFunc(chains, func(c *nftables.Chain) bool { return c.Name == "stale" }) {
				t.Errorf("ListChains() still has the chain of the saved table, or fails: %v", err)
			}
		})
	}
}
