package store_test

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// TestSnapshotOfAnEmptyLogIsMissed checks that Open notices a deleted snapshot even if the log is
// empty. A recovery leaves a snapshot and an empty log, and so does installing a leader's snapshot.
// No log entry then shows that the snapshot is needed.
func TestSnapshotOfAnEmptyLogIsMissed(t *testing.T) {
	cfg := store.Config{ClusterID: warden.NewID(), NodeID: warden.NewID(), Dir: t.TempDir(), Sealer: storetest.NewKeyring(t), Logger: slog.New(slog.DiscardHandler)}
	connected := func() store.Config {
		_, cfg.Transport = raft.NewInmemTransport(raft.ServerAddress(cfg.NodeID))
		return cfg
	}
	zone := func(name string) *api.Operation { return store.Put(&api.Zone{Id: warden.NewID(), Name: name}, 0) }
	s, err := store.Bootstrap(connected(), storetest.Command(storetest.Genesis(cfg.ClusterID, cfg.NodeID)...))
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, err = store.Recover(connected(), func(*store.View, store.Found) ([]*api.Operation, error) { return []*api.Operation{zone("second")}, nil })
	if err := errors.Join(err, os.RemoveAll(filepath.Join(cfg.Dir, "snapshots"))); err != nil {
		t.Fatal(err)
	}
	s, err = store.Open(connected())
	if err == nil {
		s.Close(t.Context())
	}
	if warden.CodeOf(err) != warden.CodeCorrupt {
		t.Errorf("Open without the snapshot = %v, want [corrupt]", err)
	}
}
