package testcluster

import (
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// TestSlots checks that a third caller waits until one of two slots is free.
func TestSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		for _, want := range []time.Duration{0, 0, time.Minute} {
			slot, err := takeSlot(fmt.Sprint("@test-slots-", os.Getpid()), 2)
			if waited := time.Since(began).Truncate(time.Second); err != nil || waited != want {
				t.Fatalf("takeSlot() = %v after %s, want a slot after %s", err, waited, want)
			}
			time.AfterFunc(time.Minute, func() { slot.Close() })
			defer slot.Close()
		}
	})
}
