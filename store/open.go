package store

import (
	"cmp"
	"context"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/store/auditlog"
	"warden/store/sealedlog"
)

// Limits and timeouts for raft.
const (
	heartbeatDefault = 500 * time.Millisecond
	snapshotsKept    = 2
	// appendEntriesMax is the most entries in one append, and in one write to the log. Each entry
	// has at most warden.CommandBytes.
	appendEntriesMax = 128
	// beatMax is how long VerifyLeader waits before it checks again for a proof of leadership.
	// Regular heartbeats are sent at least this often.
	beatMax          = heartbeatDefault / 5
	bootstrapTimeout = 15 * time.Second
	handOverTimeout  = 2 * time.Second
	answersMax       = 2 * time.Second // how long Close waits for raft to answer pending requests
)

// Open starts raft from the state on disk. If there is no state, the manager waits until a leader
// adds it to the cluster. Open returns the errors of opening the log and the snapshots, or
// CodeInternal.
func Open(cfg Config) (*Store, error) {
	stores, err := openStores(cfg)
	if err != nil {
		return nil, err
	}
	return start(cfg, stores)
}

// Bootstrap creates a new cluster with this manager as its only member, and commits the command
// first. It returns CodeInitialized if a state already exists, or an error of Open or Propose.
// After a failure the directory may hold a partial state, which the caller should remove.
func Bootstrap(cfg Config, first *api.Command) (*Store, error) {
	const op = "bootstrapping the replicated state"
	stores, err := openStores(cfg)
	if err != nil {
		return nil, err
	}
	fail := func(err error) (*Store, error) {
		stores.close()
		return nil, warden.Wrap(op, err)
	}
	exists, err := raft.HasExistingState(stores.Logs, stores.Stable, stores.Snapshots)
	if err != nil {
		return fail(err)
	}
	if exists {
		return fail(warden.Errorf(warden.CodeInitialized, "creating the state", "a state already exists"))
	}
	servers := []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(cfg.NodeID), Address: raft.ServerAddress(cfg.NodeID)}}
	if err := raft.BootstrapCluster(raftConfig(cfg), stores.Logs, stores.Stable, stores.Snapshots, cfg.Transport,
		raft.Configuration{Servers: servers}); err != nil {
		return fail(err)
	}
	s, err := start(cfg, stores)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), bootstrapTimeout)
	defer cancel()
	if err := s.WaitLeader(ctx); err != nil {
		s.Close(ctx)
		return nil, warden.Wrap(op, err)
	}
	if _, err := s.Propose(ctx, first); err != nil {
		s.Close(ctx)
		return nil, warden.Wrap(op, err)
	}
	return s, nil
}

// start starts raft and the goroutines of the store. It takes ownership of stores.
func start(cfg Config, stores *Stores) (*Store, error) {
	cfg.Logger = orDiscard(cfg.Logger)
	s := &Store{cfg: cfg, logger: cfg.Logger, machine: newMachine(stores.Require, cfg.Logger), done: make(chan struct{}),
		stopped: make(chan struct{}), nudge: make(chan struct{}, 1), witness: newWitness(cfg.Transport),
		beats: make(chan struct{}, 1), members: make(chan struct{}, 1)}
	behind := *stores
	stores = &behind
	stores.Logs = newLogCache(watchedLogs{stores.Logs, &s.counts.appends, &s.writeFailure})
	s.stores = stores
	s.machine.audit = openAudit(cfg, stores, s.machine.applied.Load)
	snapshots, err := stores.Snapshots.List()
	if err == nil {
		// If there is a snapshot, raft restores it, and the restore resets the audit log.
		if len(snapshots) == 0 {
			s.machine.audit.Reset(audit.Tree{}, 1)
		}
		s.raft, err = raft.NewRaft(raftConfig(cfg), s.machine, stores.Logs, stores.Stable, stores.Snapshots, s.witness)
	}
	if err != nil {
		s.machine.audit.Close()
		stores.close()
		return nil, warden.Wrap("starting raft", err)
	}
	s.witness.raft.Store(s.raft)
	s.wg.Go(s.observe())
	s.wg.Go(s.nudgeLoop)
	s.wg.Go(s.beatLoop)
	s.wg.Go(s.hastenElections)
	s.wg.Go(s.snapshotLoop)
	return s, nil
}

func raftConfig(cfg Config) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(cfg.NodeID)
	c.HeartbeatTimeout = heartbeatDefault
	if cfg.Heartbeat > 0 {
		c.HeartbeatTimeout = cfg.Heartbeat
	}
	c.ElectionTimeout = c.HeartbeatTimeout
	// The lease only tells raft when a leader should step down. Reads rely on VerifyLeader instead.
	// With a lease of half the timeout, a leader that is stalled for 250 ms would step down before
	// its followers missed it.
	c.LeaderLeaseTimeout = c.HeartbeatTimeout
	c.CommitTimeout = min(c.CommitTimeout, c.HeartbeatTimeout/2)
	c.MaxAppendEntries = appendEntriesMax
	c.ShutdownOnRemove = false
	c.RestoreCommittedLogs = false // if true, raft loses its configuration after a restart
	c.NoSnapshotRestoreOnStart = false
	c.PreVoteDisabled = false
	c.NoLegacyTelemetry = true
	c.SnapshotInterval = warden.SnapshotInterval
	c.SnapshotThreshold = cmp.Or(cfg.SnapshotThreshold, warden.SnapshotThreshold)
	c.TrailingLogs = cmp.Or(cfg.TrailingLogs, warden.SnapshotTrailing)
	c.Logger = newRaftLogger(orDiscard(cfg.Logger))
	return c
}

func orDiscard(l *slog.Logger) *slog.Logger {
	if l == nil {
		return slog.New(slog.DiscardHandler)
	}
	return l
}

// openStores opens the sealed files in cfg.Dir, or returns cfg.Stores if that is set.
func openStores(cfg Config) (*Stores, error) {
	if cfg.Stores != nil {
		switch {
		case cfg.Stores.Audit != nil:
		case cfg.Dir != "" && cfg.Sealer != nil:
			cfg.Stores.Audit = auditlog.Dir(filepath.Join(cfg.Dir, auditDir))
		default:
			cfg.Stores.Audit = auditlog.Memory()
		}
		return cfg.Stores, nil
	}
	logger := orDiscard(cfg.Logger)
	var snapshots *sealedlog.Snapshots
	var failed error
	// The log and the snapshots are opened in parallel, because opening reads all of their files.
	var both sync.WaitGroup
	both.Go(func() {
		snapshots, failed = sealedlog.OpenSnapshots(cfg.Dir, cfg.ClusterID, cfg.NodeID, cfg.Sealer, snapshotsKept, logger)
	})
	log, err := sealedlog.Open(cfg.Dir, cfg.ClusterID, cfg.NodeID, cfg.Sealer, logger)
	both.Wait()
	if failed != nil {
		if err == nil {
			log.Close()
		}
		return nil, failed
	}
	if err != nil {
		return nil, err
	}
	if err := checkCoverage(cfg.Dir, log, snapshots); err != nil {
		log.Close()
		return nil, err
	}
	return &Stores{
		Logs: rewindable{log}, Stable: log, Snapshots: notedSnapshots{snapshots, log, logger}, Close: log.Close, Require: log.Require,
		Audit: auditlog.Dir(filepath.Join(cfg.Dir, auditDir)),
		Reseal: func(ctx context.Context) error {
			if err := log.Reseal(ctx); err != nil {
				return err
			}
			return snapshots.Reseal(ctx)
		},
		Stale: func() (int, error) {
			inLog, err := log.Stale()
			if err != nil {
				return 0, err
			}
			n, err := snapshots.Stale()
			return inLog + n, err
		},
	}, nil
}

func (s *Stores) close() error {
	if s.Close == nil {
		return nil
	}
	return s.Close()
}

// Close shuts the store down. First it hands leadership over if this manager leads other voters.
// Next it takes a snapshot if much has changed, so that the next start has little to replay.
// Then it waits for raft to answer pending requests. Each of these three steps ends after 2 s or
// when ctx ends. Finally Close stops raft and closes the stores, regardless of ctx. Stopping raft
// waits for a running snapshot. Close may be called more than once.
func (s *Store) Close(ctx context.Context) error {
	var err error
	s.closing.Do(func() {
		s.Resign(ctx)
		s.lastSnapshotBeforeStop(ctx)
		close(s.done)
		// Closing s.done cancels a running Reseal and prevents a new one.
		s.resealing.Lock()
		defer s.resealing.Unlock()
		s.lastAnswers(ctx)
		serr := s.raft.Shutdown().Error()
		close(s.stopped)
		s.wg.Wait()
		s.machine.hub.close()
		s.machine.audit.Close()
		err = warden.Wrap("closing the replicated state", s.stores.close())
		if err == nil {
			err = warden.Wrap("stopping raft", serr)
		}
	})
	return err
}

// lastAnswers waits until raft has answered all pending requests, but no longer than answersMax.
func (s *Store) lastAnswers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, answersMax)
	defer cancel()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for s.asked.Load() > 0 {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}
