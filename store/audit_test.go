package store_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden/api"
	"warden/audit"
	"warden/store"
	"warden/store/auditlog"
	"warden/store/storetest"
)

// auditOf returns the records of a store, and fails the test unless they make the tree of its view.
func auditOf(t *testing.T, s *store.Store) (lines [][]byte) {
	t.Helper()
	var tree audit.Tree
	want := s.View().AuditTree()
	if err := s.Audit().Scan(t.Context(), auditlog.Range{To: want.Size()}, func(_ uint64, line []byte) error {
		tree.Append(line)
		lines = append(lines, line)
		return nil
	}); err != nil || tree != want {
		t.Fatalf("Scan = %d records, %v; want the %d records of the view's tree", tree.Size(), err, want.Size())
	}
	return lines
}

// withKeyring puts a store on disk, with a key that can rotate and a raft log that keeps little.
func withKeyring(t *testing.T) func(*store.Config) {
	return func(cfg *store.Config) {
		cfg.Dir, cfg.Sealer, cfg.TrailingLogs = t.TempDir(), storetest.NewKeyring(t), 1
	}
}

func addZones(t *testing.T, s *store.Store, prefix string, n int) {
	t.Helper()
	for i := range n {
		storetest.Propose(t, s, store.Put(storetest.Zone(fmt.Sprint(prefix, i)), 0))
	}
}

// While the audit log cannot be written, changes go on and snapshots do not. The log then catches
// up from the raft log, with more records than fit into its queue.
func TestAuditCatchesUpAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, withKeyring(t))
		id := c.ids[0]
		addZones(t, c.leader(), "before", 3)
		c.must(c.leader().Snapshot())
		c.kill(id)
		s := c.start(id)
		c.leader()
		// A directory has the name under which the next segment is created.
		obstacle := filepath.Join(c.configs[id].Dir, "audit", "new.tmp")
		time.Sleep(time.Second)
		c.must(os.MkdirAll(obstacle, 0o700))
		large := &api.AuditNote{Action: "note"}
		for i := range 200 {
			large.Objects = append(large.Objects, &api.AuditObject{Kind: api.Kind_KIND_ZONE, Id: strconv.Itoa(i), Name: strings.Repeat("n", 200)})
		}
		for range 100 {
			storetest.Propose(t, s, &api.Operation{Of: &api.Operation_Note{Note: large}})
		}
		addZones(t, s, "during", 3)
		if err := s.Snapshot(); err == nil || !strings.Contains(err.Error(), "cannot write the records") {
			t.Errorf("Snapshot = %v, want the failure of the audit log", err)
		}
		if f := s.Facts(); !f.AuditFailing || f.AuditUnwritten < 103 || f.AuditBytes == 0 {
			t.Errorf("Facts = %v, want a failure and 103 unwritten records", f)
		}
		c.must(os.Remove(obstacle))
		time.Sleep(2 * time.Second)
		if f := s.Facts(); f.AuditFailing || f.AuditUnwritten > 0 || f.AuditBytes < 4<<20 {
			t.Errorf("Facts = %v, want more than 4 MiB of records, all written", f)
		}
		want := auditOf(t, s)
		c.must(s.Snapshot())
		c.kill(id)
		if got := auditOf(t, c.start(id)); len(got) != len(want) {
			t.Errorf("after a restart there are %d records, want %d", len(got), len(want))
		}
	})
}

func TestAuditAfterANewKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, withKeyring(t))
		id, s := c.ids[0], c.leader()
		addZones(t, s, "z", 3)
		c.must(s.Snapshot())
		keys := c.configs[id].Sealer.(*storetest.Keyring)
		keys.Rotate(t)
		c.must(s.Reseal(t.Context()))
		keys.Drop(t)
		c.kill(id)
		auditOf(t, c.start(id))
	})
}

// A recovery records the entries that were not committed, and says where the history ends.
func TestAuditOfARecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, withKeyring(t))
		s := c.leader()
		id, other := c.ids[0], c.ids[1]
		if c.up[id] != s {
			id, other = other, id
		}
		addZones(t, s, "in-snapshot", 2)
		c.must(s.Snapshot())
		addZones(t, s, "in-log", 2)
		before := auditOf(t, s)
		c.kill(other)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := s.Propose(ctx, storetest.Command(store.Put(storetest.Zone("uncommitted"), 0))); err == nil {
			t.Fatal("one of two managers has committed a change")
		}
		c.kill(id)

		cfg := c.config(id)
		files := func() (all []byte) {
			names, _ := filepath.Glob(filepath.Join(cfg.Dir, "audit", "*"))
			for _, name := range names {
				b, err := os.ReadFile(name)
				c.must(err)
				all = append(append(all, name...), b...)
			}
			return all
		}
		was, dryRun := files(), errors.New("dry run")
		if _, err := store.Recover(cfg, func(*store.View, store.Found) ([]*api.Operation, error) { return nil, dryRun }); err != dryRun || !bytes.Equal(was, files()) {
			t.Fatalf("a refused Recover = %v, and must leave the audit log alone", err)
		}
		_, err := store.Recover(cfg, func(*store.View, store.Found) ([]*api.Operation, error) {
			return []*api.Operation{store.Put(storetest.Zone("recovered"), 0)}, nil
		})
		c.must(err)
		after, n := auditOf(t, c.start(id)), len(before)
		if len(after) != n+3 || !slices.EqualFunc(before, after[:n], bytes.Equal) || !bytes.Contains(after[n], []byte("uncommitted")) {
			t.Fatalf("the %d records are followed by\n%s", n, bytes.Join(after[min(n, len(after)):], []byte("\n")))
		}
		own := string(bytes.Join(after[n+1:], nil))
		for _, want := range []string{"recover cluster", "cut audit log", fmt.Sprintf(`"last_record":["%d"]`, n+1)} {
			if !strings.Contains(own, want) {
				t.Errorf("the records of the recovery lack %s:\n%s", want, own)
			}
		}
	})
}
