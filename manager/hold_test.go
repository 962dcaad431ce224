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
		raised := make(chan bool, 1)
		go func() { raised <- m.awaitCluster(t.Context(), isRaised) }()
		if synctest.Wait(); len(raised) > 0 {
			t.Fatal("awaitCluster() has returned in a paused cluster")
		}
		next := api.Clone(m.store.View().Cluster())
		next.ApplyVersion = warden.OldestVersion
		storetest.Propose(t, m.store, store.Put(next, next.Meta.Version))
		if !<-raised {
			t.Error("awaitCluster() = false after the raise, want true")
		}
	})
}
