package store_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"warden"
	"warden/store"
)

// TestOpenRefusesADamagedLog checks that Open reports a damaged log and names the file.
func TestOpenRefusesADamagedLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dir string
		change := onDisk(t)
		c := newCluster(t, 1, func(cfg *store.Config) { change(cfg); dir = cfg.Dir })
		id := c.ids[0]
		c.kill(id)
		path := filepath.Join(dir, "log.db")
		b, err := os.ReadFile(path)
		c.must(err)
		foreign := c.configs[id]
		foreign.Sealer = newSealer(t)
		_, foreign.Transport = raft.NewInmemTransport(raft.ServerAddress(id))
		if _, err := store.Open(foreign); err == nil {
			t.Fatal("opened with another key")
		}
		for j := range b { // flips enough bits to hit the data in use
			if j%64 == 0 {
				b[j] ^= 1
			}
		}
		c.must(os.WriteFile(path, b, 0o600))
		cfg := c.config(id)
		_, err = store.Open(cfg)
		if warden.CodeOf(err) != warden.CodeCorrupt || !strings.Contains(err.Error(), path) {
			t.Fatalf("Open = %v, want [corrupt] and the file's name", err)
		}
		delete(c.networks, id)
	})
}
