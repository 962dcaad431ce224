package netshare

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

func TestWatchNamesSilentServersUntilTheyAnswer(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		w, back := newWatch(dir), make(chan struct{})
		defer w.stop()
		var isBack atomic.Bool
		hard := func() error { <-back; return nil }
		w.add("hard", hard)
		w.add("hard", hard)
		w.add("gives-up", func() error {
			if isBack.Load() {
				return nil
			}
			return unix.EHOSTDOWN
		})
		w.add("refuses", func() error { return unix.EACCES })
		w.add("slow", func() error {
			select {
			case <-time.After(silenceMax - time.Second):
			case <-w.stopped:
			}
			return nil
		})
		after := func(d time.Duration, want ...string) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			if w.note(); !slices.Equal(SilentServers(dir), want) {
				t.Errorf("SilentServers() = %q, want %q", SilentServers(dir), want)
			}
		}
		after(askPause + silenceMax - 2*time.Second)
		after(2*time.Second, "gives-up", "hard")
		after(time.Hour, "gives-up", "hard")
		close(back)
		after(0, "gives-up")
		isBack.Store(true)
		after(askPause)
	})
}

// A server that refuses the mounter, who is root, may still take the writes of the task's user.
func TestOnlySilenceCancelsWrites(t *testing.T) {
	for answer, want := range map[error]bool{nil: false, unix.EACCES: false, unix.EPERM: false, unix.ENOENT: false, unix.ESTALE: false,
		unix.EIO: true, unix.EHOSTDOWN: true} {
		synctest.Test(t, func(t *testing.T) {
			written := make(chan struct{})
			time.AfterFunc(3*silenceMax, func() { close(written) })
			if got := mustAbort(written, func() error { return answer }, t.TempDir()); got != want {
				t.Errorf("mustAbort(calls that return %v) = %t, want %t", answer, got, want)
			}
			<-written
			time.Sleep(time.Second) // for the last question
		})
	}
}
