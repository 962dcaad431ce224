//go:build unix

package unixsocket

import (
	"path/filepath"
	"sync"
	"syscall"
	"testing"
)

func TestConcurrentCallsKeepTheUmask(t *testing.T) {
	const want = 0o022
	defer syscall.Umask(syscall.Umask(want))
	dir := t.TempDir()
	for range 200 {
		var calls sync.WaitGroup
		for _, name := range []string{"a", "b", "c", "d"} {
			calls.Go(func() {
				if l, err := Listen(filepath.Join(dir, name), 0o660); err != nil {
					t.Errorf("Listen(%s) = %v", name, err)
				} else {
					l.Close()
				}
			})
		}
		calls.Wait()
		if got := syscall.Umask(want); got != want {
			t.Fatalf("the umask after concurrent calls of Listen = %#o, want %#o", got, want)
		}
	}
}
