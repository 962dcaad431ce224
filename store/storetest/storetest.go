// Package storetest provides an in-memory store with a single manager, and valid records, for the
// tests of other packages.
//
// Objects that seed a store bypass the rules of the state. Commands are checked as usual.
package storetest

import (
	"context"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warden"
	"warden/api"
	"warden/store"
)

// New returns the store of a cluster with one manager, which is already the leader. The store holds
// the objects unchecked, and objects without metadata get version 1. It is closed when the test
// ends. New takes about 50 ms.
func New(t testing.TB, objects ...*api.Object) *store.Store {
	t.Helper()
	return Open(t, warden.NewID(), warden.NewID(), objects...)
}

// Open is like New, but uses the given cluster and node IDs.
func Open(t testing.TB, clusterID, nodeID string, objects ...*api.Object) *store.Store {
	t.Helper()
	return Configured(t, store.Config{ClusterID: clusterID, NodeID: nodeID}, objects...)
}

// processStart is on the real clock. The clock of testing/synctest starts in the year 2000.
var processStart = time.Now().Round(0)

// heartbeat returns a short timeout, so that a test does not wait for the election. Under
// testing/synctest waiting is free, but each beat of a simulated hour costs processor time.
func heartbeat() time.Duration {
	if time.Now().Before(processStart) {
		return time.Second
	}
	return 20 * time.Millisecond
}

// Configured is like Open, but takes a whole Config. It overwrites the fields Transport, Heartbeat
// and Stores.
func Configured(t testing.TB, cfg store.Config, objects ...*api.Object) *store.Store {
	t.Helper()
	nodeID := cfg.NodeID
	_, transport := raft.NewInmemTransport(raft.ServerAddress(nodeID))
	snapshots, logs := raft.NewInmemSnapshotStore(), raft.NewInmemStore()
	servers := []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(nodeID), Address: raft.ServerAddress(nodeID)}}
	sink, err := snapshots.Create(raft.SnapshotVersionMax, 1, 1, raft.Configuration{Servers: servers}, 1, transport)
	if err != nil {
		t.Fatal(err)
	}
	if err := store.WriteSnapshot(sink, objects...); err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	cfg.Transport, cfg.Heartbeat, cfg.Stores = transport, heartbeat(), &store.Stores{Logs: logs, Stable: logs, Snapshots: snapshots}
	s, err := store.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close(context.Background()) })
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := s.WaitLeader(ctx); err != nil {
		t.Fatal(err)
	}
	return s
}

// Command returns a command with a system actor and a new request ID.
func Command(operations ...*api.Operation) *api.Command {
	return store.Command(store.System("test", ""), operations...)
}

// Propose commits the operations, and fails the test if that returns an error.
func Propose(t testing.TB, s *store.Store, operations ...*api.Operation) *api.Result {
	t.Helper()
	r, err := s.Propose(t.Context(), Command(operations...))
	if err != nil {
		t.Fatal(err)
	}
	return r
}
