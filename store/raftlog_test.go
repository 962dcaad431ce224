package store_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden/store"
)

// TestRaftLogs checks that raft's messages reach the store's logger, never at the level INFO, and
// with well-formed attributes.
func TestRaftLogs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b bytes.Buffer
		logger := slog.New(slog.NewTextHandler(&b, &slog.HandlerOptions{Level: slog.LevelDebug}))
		c := newCluster(t, 1, func(cfg *store.Config) { cfg.Logger = logger })
		c.kill(c.ids[0])
		time.Sleep(time.Second)
		text := b.String()
		for _, want := range []string{`level=DEBUG msg="heard from raft" event="initial configuration"`, `event="entering leader state"`} {
			if !strings.Contains(text, want) {
				t.Errorf("the log lacks %s:\n%s", want, text)
			}
		}
		if strings.Contains(text, "level=INFO") || strings.Contains(text, "BADKEY") {
			t.Errorf("the log has what it should not:\n%s", text)
		}
	})
}
