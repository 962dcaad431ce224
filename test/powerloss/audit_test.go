package powerloss_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/autolock"
	"warden/store"
	"warden/store/auditlog"
	"warden/store/sealedlog"
	"warden/store/storetest"
)

// auditedStore returns the configuration of a manager that is alone. Its raft log keeps no entry
// that a snapshot covers.
func auditedStore(base string, sealer store.Sealer) (store.Config, error) {
	ids, err := readIDs(base)
	if err != nil {
		return store.Config{}, err
	}
	_, transport := raft.NewInmemTransport(raft.ServerAddress(ids[1]))
	return store.Config{ClusterID: ids[0], NodeID: ids[1], Dir: raftDir(base), Sealer: sealer, Transport: transport,
		Heartbeat: 20 * time.Millisecond, TrailingLogs: 1, Logger: slog.New(slog.DiscardHandler)}, nil
}

// leading opens the store, and waits until it has applied its log.
func leading(base string, sealer store.Sealer) (*store.Store, error) {
	cfg, err := auditedStore(base, sealer)
	if err != nil {
		return nil, err
	}
	s, err := store.Open(cfg)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	if err := errors.Join(s.WaitLeader(ctx), s.Barrier(ctx)); err != nil {
		return nil, errors.Join(err, s.Close(ctx))
	}
	return s, nil
}

func init() {
	sequences["audited"] = func(base string, note func(string, ...any)) error {
		before, both, _, err := rings(base)
		if err != nil {
			return err
		}
		ctx, sealer, made := context.Background(), autolock.NewSealer(before), 0
		var s *store.Store
		open := func() (err error) { s, err = leading(base, sealer); return err }
		stop := func() error { return s.Close(ctx) }
		snapshot := func() error { return s.Snapshot() }
		flush := func() error { return s.Audit().Flush() }
		change := func() error {
			made++
			_, err := s.Propose(ctx, storetest.Command(store.Put(storetest.Zone(fmt.Sprint("z", made)), 0)))
			if err == nil {
				note("zone z%d", made)
			}
			return err
		}
		reseal := func() error { sealer.Swap(both); return s.Reseal(ctx) }
		recovery := func() error {
			cfg, err := auditedStore(base, sealer)
			if err == nil {
				_, err = store.Recover(cfg, func(*store.View, store.Found) ([]*api.Operation, error) {
					return []*api.Operation{store.Put(storetest.Zone("recovered"), 0)}, nil
				})
			}
			return err
		}
		for _, step := range []func() error{
			open, change, flush, change, snapshot, change, flush, stop,
			open, change, reseal, func() error { note("rotated"); return nil }, change, snapshot, change, stop,
			recovery, func() error { note("zone recovered"); return nil },
		} {
			if err := step(); err != nil {
				return err
			}
		}
		return nil
	}
}

// checkAudited wants the records to make the state's tree, and each acknowledged change to have its
// record.
func checkAudited(base string, notes []string) (err error) {
	_, sealer, fresh, err := rings(base)
	if err != nil {
		return err
	}
	if slices.Contains(notes, "rotated") {
		sealer = fresh
	}
	s, err := leading(base, sealer)
	if err != nil {
		return err
	}
	ctx := context.Background()
	defer func() { err = errors.Join(err, s.Close(ctx), private(base)) }()
	var tree audit.Tree
	var all []byte
	if err := errors.Join(s.Audit().Check(ctx), s.Audit().Scan(ctx, auditlog.Range{}, func(_ uint64, line []byte) error {
		tree.Append(line)
		all = append(all, line...)
		return nil
	})); err != nil {
		return err
	}
	if want := s.View().AuditTree(); tree != want {
		return fmt.Errorf("the %d records do not make the state's tree of %d records", tree.Size(), want.Size())
	}
	for _, zone := range zonesOf(notes) {
		if !bytes.Contains(all, []byte(`"`+zone+`"`)) {
			return fmt.Errorf("zone %s was acknowledged and has no record", zone)
		}
	}
	return nil
}

// A manager crashes at any point while it makes changes, takes snapshots, restarts, changes its DEK
// or is recovered. Every committed change still has its audit record.
func TestAuditedChanges(t *testing.T) {
	attack{sequence: "audited", prepare: func(t *testing.T, base string) {
		prepareKeyFile(t, base)
		err := os.WriteFile(filepath.Join(base, "ids"), []byte(fmt.Sprintln(warden.NewID(), warden.NewID())), 0o600)
		before, _, _, rerr := rings(base)
		cfg, cerr := auditedStore(base, before)
		if err := errors.Join(err, rerr, cerr); err != nil {
			t.Fatal(err)
		}
		s, err := store.Bootstrap(cfg, storetest.Command(storetest.Genesis(cfg.ClusterID, cfg.NodeID)...))
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}, check: checkAudited, kills: 8, losses: 60}.run(t)
}

// auditLines returns 24 records, and the trees over the first 0 to 24 of them.
func auditLines() (lines [][]byte, trees []audit.Tree) {
	var tree audit.Tree
	for trees = append(trees, tree); tree.Size() < 24; trees = append(trees, tree) {
		r := &api.AuditRecord{Number: tree.Size() + 1, TimeNs: 1, Action: "update service"}
		if last := tree.Last(); tree.Size() > 0 {
			r.Previous = last[:]
		}
		lines = append(lines, audit.AppendRecord(nil, r))
		tree.Append(lines[len(lines)-1])
	}
	return lines, trees
}

// openSegments opens a log whose segments hold only a few records. The log starts from a snapshot
// with size records. peer is a manager that has all records.
func openSegments(base string, sealer sealedlog.Sealer, size, first uint64) (log, peer *auditlog.Log) {
	lines, trees := auditLines()
	peer = auditlog.Open(auditlog.Config{Files: auditlog.Memory(), SegmentBytes: 400})
	peer.Reset(trees[0], 1)
	peer.Append(lines, 1)
	log = auditlog.Open(auditlog.Config{ClusterID: cluster, NodeID: node, Files: auditlog.Dir(filepath.Join(raftDir(base), "audit")), Sealer: sealer, SegmentBytes: 400})
	log.Reset(trees[size], first)
	return log, peer
}

func init() {
	// A note is the size of the newest snapshot, the oldest record to keep, and whether the log may
	// have a gap.
	sequences["segments"] = func(base string, note func(string, ...any)) error {
		ring, _, _, err := rings(base)
		if err != nil {
			return err
		}
		lines, trees := auditLines()
		log, peer := openSegments(base, ring, 0, 1)
		defer peer.Close()
		defer log.Close()
		log.Append(lines[:10], 1)
		if err := log.Sync(trees[8]); err != nil {
			return err
		}
		note("8 1 false")
		note("18 1 true")
		log.Reset(trees[18], 1)
		if !log.Mend(context.Background(), map[string]auditlog.Source{"peer": peer.Serve}) {
			return errors.New(log.Health().Trouble())
		}
		log.Append(lines[18:], 1)
		if err := log.Sync(trees[24]); err != nil {
			return err
		}
		note("24 13 false")
		log.Append(nil, 13)
		return log.Flush()
	}
}

func checkSegments(base string, notes []string) error {
	ring, _, _, err := rings(base)
	if err != nil {
		return err
	}
	size, first, gap := uint64(0), uint64(1), false
	if len(notes) > 0 {
		if _, err := fmt.Sscan(notes[len(notes)-1], &size, &first, &gap); err != nil {
			return err
		}
	}
	ctx := context.Background()
	lines, _ := auditLines()
	log, peer := openSegments(base, ring, size, first)
	defer peer.Close()
	defer log.Close()
	if err := log.Check(ctx); err != nil && (!gap || log.Health().Gaps[0].From <= 8) {
		return err
	}
	log.Mend(ctx, map[string]auditlog.Source{"peer": peer.Serve})
	log.Append(lines[size:], first)
	var got [][]byte
	err = log.Scan(ctx, auditlog.Range{}, func(_ uint64, line []byte) error { got = append(got, line); return nil })
	if err != nil || !slices.EqualFunc(got, lines[first-1:], bytes.Equal) {
		return fmt.Errorf("the log has %d records from %d on, or other records: %w", len(got), first, err)
	}
	return errors.Join(log.Check(ctx), private(base))
}

// The audit log crashes at any point while it starts segments, fetches a gap or deletes old
// segments. It keeps all synced records, and can be completed.
func TestAuditSegments(t *testing.T) {
	attack{sequence: "segments", prepare: prepareKeyFile, check: checkSegments, kills: 15, losses: 150}.run(t)
}
