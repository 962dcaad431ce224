package store

import "github.com/hashicorp/raft"

// RaftConfig returns the raft configuration that a store uses.
var RaftConfig = raftConfig

// Cached wraps logs in the log cache that a store uses.
func Cached(logs raft.LogStore) raft.LogStore { return newLogCache(logs) }

// HoldApply blocks the state machine in the next command until release is called.
func HoldApply(s *Store) (release func()) {
	s.machine.hub.mu.Lock()
	return s.machine.hub.mu.Unlock
}

// Handed returns the index up to which raft has queued commands for the state machine.
func Handed(s *Store) uint64 { return s.raft.AppliedIndex() }
