package daemon

import (
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/internal/keys/keyio"
	"warden/shares"
)

// An accepted share extends the time for which all shares are kept. A refused share does not.
func TestSharesAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, all, record, err := shares.Split(keyio.Unlock.Kind, 3, 3)
		if err != nil {
			t.Fatal(err)
		}
		var pool sharePool
		pool.expect(record.KeyId, record)
		const nearly = warden.SharesKeptFor - time.Second
		for i, step := range []struct {
			share int
			wait  time.Duration
			held  int
		}{{0, nearly, 1}, {1, nearly, 2}, {1, time.Second, 0}, {2, nearly, 1}, {2, time.Second, 0}} {
			all[step.share].Text().Use(func(text []byte) error { _, err := pool.add(text); return err })
			time.Sleep(step.wait)
			synctest.Wait()
			if got := pool.progress(); len(got.Numbers) != step.held || got.Threshold != 3 {
				t.Fatalf("progress() after step %d = %v, want %d of 3", i, got, step.held)
			}
		}
	})
}

// An automatic unlock that fails reads the key file again while holders give their shares.
func TestSharesLastUntilTheKeyChanges(t *testing.T) {
	_, all, record, err := shares.Split(keyio.Unlock.Kind, 2, 2)
	if err != nil {
		t.Fatal(err)
	}
	var pool sharePool
	pool.expect(record.KeyId, record)
	all[0].Text().Use(func(text []byte) error { _, err := pool.add(text); return err })
	if pool.expect(record.KeyId, record); len(pool.progress().Numbers) != 1 {
		t.Errorf("progress() for the same key = %v, want one share", pool.progress())
	}
	if pool.expect("another", record); len(pool.progress().Numbers) != 0 {
		t.Errorf("progress() for another key = %v, want no share", pool.progress())
	}
}
