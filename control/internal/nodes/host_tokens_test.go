package nodes

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A token that has ended needs no revocation, but a thief may have joined a node with it before.
func TestReportOfAnEndedToken(t *testing.T) {
	joiner := storetest.Manager(warden.NewID())
	joiner.TokenId = "0123456789ab"
	v := storetest.New(t, store.Wrap(storetest.Cluster(warden.NewID())), store.Wrap(joiner)).View()
	stolen := &api.Node{Zone: "pci", TokenId: joiner.TokenId}
	e := &eviction{node: stolen, tombstone: &api.Tombstone{}}
	got := fmt.Sprint(hostCredentials(v, e, nil, true, time.Now()), checkJoiners(v, stolen))
	for _, want := range []string{"none of zone pci was still valid", "the thief may have added a node"} {
		if !strings.Contains(got, want) {
			t.Errorf("the report = %s, want %q in it", got, want)
		}
	}
}
