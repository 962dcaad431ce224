package store_test

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/sealedlog"
	"warden/store/storetest"
)

// TestRecover checks that a manager whose only peer is gone leads alone after Recover and keeps all
// its data. This must also hold if Recover is killed before it empties the log.
func TestRecover(t *testing.T) {
	for name, killed := range map[string]bool{"whole": false, "killed before the log is emptied": true} {
		t.Run(name, func(t *testing.T) {
			id, dir := warden.NewID(), t.TempDir()
			cfg := store.Config{ClusterID: warden.NewID(), NodeID: id, Dir: dir, Sealer: storetest.NewKeyring(t), Heartbeat: 50 * time.Millisecond}
			open := func(open func(store.Config) (*store.Store, error)) *store.Store {
				t.Helper()
				_, cfg.Transport = raft.NewInmemTransport(raft.ServerAddress(id))
				s, err := open(cfg)
				if err != nil {
					t.Fatal(err)
				}
				return s
			}
			s := open(func(cfg store.Config) (*store.Store, error) {
				return store.Bootstrap(cfg, storetest.Command(append(storetest.Genesis(cfg.ClusterID, id), store.Put(storetest.Zone("before"), 0))...))
			})
			// The new voter does not exist, so nothing can be committed afterwards. The leader may
			// lose its lease before it answers, and AddVoter then returns CodeTimeout.
			if err := s.AddVoter(t.Context(), warden.NewID()); err != nil && warden.CodeOf(err) != warden.CodeTimeout {
				t.Fatal(err)
			}
			if members, err := s.Configuration(); err != nil || len(members) != 2 || !members[1].Voter {
				t.Fatalf("Configuration() = %v, %v, want two voters", members, err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			s.Close(ctx)

			if _, err := store.Recover(cfg, func(v *store.View, _ store.Found) ([]*api.Operation, error) {
				return nil, warden.Errorf(warden.CodeInUse, "", "no")
			}); warden.CodeOf(err) != warden.CodeInUse {
				t.Fatalf("Recover with a change that refuses = %v", err)
			}
			rcfg := cfg
			if killed {
				log, err := sealedlog.Open(dir, cfg.ClusterID, id, cfg.Sealer, slog.New(slog.DiscardHandler))
				if err != nil {
					t.Fatal(err)
				}
				snapshots, err := sealedlog.OpenSnapshots(dir, cfg.ClusterID, id, cfg.Sealer, 2, slog.New(slog.DiscardHandler))
				if err != nil {
					t.Fatal(err)
				}
				rcfg.Stores = &store.Stores{Logs: unemptied{log}, Stable: log, Snapshots: snapshots, Close: log.Close}
			}
			found, err := store.Recover(rcfg, func(v *store.View, found store.Found) ([]*api.Operation, error) {
				if v.Zone("before") == nil || found.Index == 0 || time.Since(found.Time) > time.Minute {
					t.Errorf("Recover found %+v, zones %v", found, v.Zones())
				}
				return []*api.Operation{store.Put(storetest.Zone("recovered"), 0)}, nil
			})
			if (err != nil) != killed {
				t.Fatalf("Recover = %v", err)
			}

			s = open(store.Open)
			defer s.Close(context.Background())
			if s.View().Zone("recovered") == nil {
				t.Error("the change is not there before the manager leads")
			}
			wait, done := context.WithTimeout(t.Context(), time.Minute)
			defer done()
			if err := s.WaitLeader(wait); err != nil {
				t.Fatal(err)
			}
			if members, err := s.Configuration(); err != nil || len(members) != 1 || members[0].ID != id || !members[0].Voter {
				t.Errorf("Configuration() = %v, %v", members, err)
			}
			storetest.Propose(t, s, store.Put(storetest.Zone("after"), 0))
			for _, z := range []string{"before", "recovered", "after"} {
				if s.View().Zone(z) == nil {
					t.Errorf("zone %s is gone", z)
				}
			}
			if s.View().Index() <= found.Index+1 {
				t.Errorf("index %d after a recovery at %d", s.View().Index(), found.Index)
			}
		})
	}
}

// unemptied is a log that simulates a kill just before the log is emptied.
type unemptied struct{ *sealedlog.Log }

func (unemptied) DeleteRange(uint64, uint64) error { return errors.New("killed") }
