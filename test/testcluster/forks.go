package testcluster

import (
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
)

// WriteProgram writes a program or script with mode 0755. The caller can run it at once.
//
// os.WriteFile is not enough. A child that a parallel test starts meanwhile keeps the file open
// until its exec, and the kernel refuses to run a file that is open for writing ("text file busy").
func WriteProgram(path string, content []byte) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return os.WriteFile(path, content, 0o755)
}

// BesideForks repeats step while other goroutines start programs, and fails the test at step's
// first error. It finds code that fails when a child briefly inherits an open file.
func BesideForks(t testing.TB, step func() error) {
	t.Helper()
	const starters, programs = 4, 300
	var started atomic.Int32
	var running sync.WaitGroup
	defer running.Wait()
	for range starters {
		running.Go(func() { // ends after the last program
			for started.Add(1) <= programs {
				if err := exec.Command("true").Run(); err != nil {
					t.Errorf("running true: %v", err)
					started.Store(programs)
				}
			}
		})
	}
	for more := true; more; more = started.Load() < programs {
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}
}
