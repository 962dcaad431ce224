package tmpfsmount

import (
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"
)

func TestAfterWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			busy       int // the number of calls that find a writer
			then, want error
		}{{3, nil, nil}, {3, unix.EPERM, unix.EPERM}, {1 << 30, nil, unix.EBUSY}} {
			calls := 0
			got := afterWriters(func() error {
				if calls++; calls <= c.busy {
					return unix.EBUSY
				}
				return c.then
			})
			if got != c.want {
				t.Errorf("afterWriters(busy %d times, then %v) = %v, want %v", c.busy, c.then, got, c.want)
			}
		}
	})
}
