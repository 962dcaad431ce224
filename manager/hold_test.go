package manager

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func TestTheLeadersLoopsWaitForTheRaise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := storetest.Cluster(warden.NewID())
		cluster.ApplyVersion = warden.OldestVersion - 1
		m := &Manager{store: storetest.New(t, store.Wrap(cluster)), logger: slog.New(slog.DiscardHandler)}
		resumed := make(chan bool, 1)
		go func() { resumed <- m.awaitResume(t.Context()) }()
		if synctest.Wait(); len(resumed) > 0 {
			t.Fatal("awaitResume() has returned in a paused cluster")
		}
		next := api.Clone(m.store.View().Cluster())
		next.ApplyVersion = warden.OldestVersion
		storetest.Propose(t, m.store, store.Put(next, next.Meta.Version))
		if !<-resumed {
			t.Error("awaitResume() = false after the raise, want true")
		}
	})
}
