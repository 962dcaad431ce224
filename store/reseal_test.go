package store_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

// TestResealingManagersUnderLoad rotates the keys of all managers while commands are committed and
// snapshots are taken. No data may be lost, and afterwards nothing on disk may be sealed with an
// old key.
func TestResealingManagersUnderLoad(t *testing.T) {
	p := newPeers(t, 3)
	p.bootstrap(func(c *store.Config) { c.SnapshotThreshold, c.TrailingLogs = 50, 60 })
	node := p.all[0].id // a node that has a record
	at, err := p.propose(describe(node, "first"))
	p.must(err)
	for _, m := range p.all {
		p.must(m.store.WaitApplied(t.Context(), at.GetIndex()))
	}
	var wg sync.WaitGroup
	stop := make(chan struct{})
	for range 8 {
		wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				if _, err := p.propose(describe(node, warden.NewID())); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for range 3 {
		for _, m := range p.all {
			err := m.store.Snapshot()
			// retry while leadership is being handed over
			for ; api.Transient(err); err = m.store.Snapshot() {
				<-time.After(5 * time.Millisecond)
			}
			p.must(err)
			old := m.sealer.Rotate(t)
			if n, err := m.store.Stale(); err != nil || n == 0 {
				t.Errorf("Stale() after a rotation = %d, %v", n, err)
			}
			if err := m.store.Reseal(t.Context()); err != nil {
				t.Error(err)
			}
			if n, err := m.store.Stale(); err != nil || n != 0 {
				t.Errorf("Stale() after Reseal = %d, %v", n, err)
			}
			sealed, err := old.Seal(nil, nil)
			if err != nil {
				t.Error(err)
			}
			// ignores errors, because raft removes snapshots meanwhile
			_ = filepath.WalkDir(m.dir, func(path string, _ fs.DirEntry, _ error) error {
				if b, rerr := os.ReadFile(path); rerr == nil && bytes.Contains(b, sealed[:5]) {
					t.Errorf("%s holds what the old key sealed", path)
				}
				return nil
			})
			m.sealer.Drop(t)
		}
	}
	close(stop)
	wg.Wait()
	_, err = p.propose(describe(node, "last"))
	p.must(err)
	// After an election the log may hold the command twice, and the result names the first entry.
	index := p.leader().store.View().Index()
	for _, m := range p.all {
		p.must(m.store.WaitApplied(t.Context(), index))
	}
	var want bytes.Buffer
	p.must(p.all[0].store.View().Write(&want))
	for _, m := range p.all {
		s := m.store
		p.must(m.stop())
		if err := s.Reseal(t.Context()); warden.CodeOf(err) != warden.CodeUnavailable {
			t.Errorf("Reseal() of a closed store = %v", err)
		}
	}
	for _, m := range p.all {
		p.start(m)
	}
	p.leader()
	for _, m := range p.all {
		p.must(m.store.WaitApplied(t.Context(), index))
		var got bytes.Buffer
		p.must(m.store.View().Write(&got))
		if !bytes.Equal(got.Bytes(), want.Bytes()) {
			t.Errorf("the state of %s differs after its restart", m.id)
		}
	}
}
