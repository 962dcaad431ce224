package netshare

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/chans"
	"warden/internal/running/lease"
)

const (
	// pollPause is the pause between two looks at an ending task, and between two cancellations.
	pollPause = 20 * time.Millisecond
	// stallTime is the time after which TCP has retransmitted data that the server has not taken.
	stallTime = time.Second
)

// AwaitWrites waits until the writes of the ended task in dir are delivered or cancelled. Until
// then, the mounter holds the lock on dir that Follow has sent it. For a task without shares,
// AwaitWrites returns nil at once, even if ctx has ended. Errors: the error of ctx.
func AwaitWrites(ctx context.Context, dir string) error {
	for isLocked(dir) {
		if !warden.Sleep(ctx, pollPause) {
			return ctx.Err()
		}
	}
	return nil
}

// isLocked reports whether a mounter holds the lock on dir.
func isLocked(dir string) bool {
	f, err := os.Open(dir)
	if err != nil {
		return errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) // The next look may tell.
	}
	defer f.Close()
	return errors.Is(unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK)
}

// release returns when gone is closed, and the writes of the task in dir are delivered or
// cancelled. A write can wait in three places: in the page cache, as a call in the kernel's client,
// and in the send queue of the connection.
func (m *mounted) release(gone <-chan struct{}, dir string, diag *netlink.Conn) {
	synced := make(chan struct{})
	delivered := false // valid once synced is closed
	go func() {        // ends when the server has answered, or the calls are cancelled
		defer close(synced)
		m.sync() // An ending process would write its files one by one, which is slow to cancel.
		<-gone
		m.sync()
		delivered = isAnswer(m.ask()) // The question is behind all writes in the send queue.
	}()
	reset := func() { resetStalled(diag, m.address) }
	if mustAbort(synced, m.ask, dir) {
		m.abort(synced, reset)
	}
	<-synced // If abort has failed, the task ends when the server is back.
	if !delivered {
		time.Sleep(stallTime)
		reset()
	}
}

// mustAbort waits, and returns false when done is closed. It returns true as soon as ask has got no
// answer for silenceMax, or the lease of the task in dir has ended.
func mustAbort(done <-chan struct{}, ask func() error, dir string) bool {
	var answered atomic.Pointer[time.Time]
	answered.Store(new(time.Now()))
	go func() { // ends after done, once the server has answered or the call is cancelled
		for !chans.IsClosed(done) {
			if isAnswer(ask()) {
				answered.Store(new(time.Now()))
			}
			time.Sleep(time.Second)
		}
	}()
	for !lease.Ended(dir) && time.Since(*answered.Load()) < silenceMax {
		select {
		case <-done:
			return false
		case <-time.After(pollPause):
		}
	}
	return true
}

// sync writes the data that the task has left in the cache, such as that of mapped files. The last
// unmount would do that too, but nothing could cancel it.
func (m *mounted) sync() {
	if dir, err := unix.Openat(int(m.root.Fd()), ".", unix.O_RDONLY|unix.O_CLOEXEC, 0); err == nil {
		_ = unix.Syncfs(dir)
		unix.Close(dir)
		return
	}
	// An NFS server that is silent, or squashes root, does not let the mounter open the share. A
	// remount needs no open file, and begins with a sync. The wrong port then makes it fail, before
	// it asks the server with a call that abort cannot cancel.
	if fs, err := unix.Fspick(int(m.root.Fd()), "", unix.FSPICK_EMPTY_PATH|unix.FSPICK_CLOEXEC); err == nil {
		_ = unix.FsconfigSetString(fs, "port", "1")
		_ = unix.FsconfigReconfigure(fs)
		unix.Close(fs)
	}
}

// abort makes all calls that wait for the share's server fail, until done is closed. NFS drops the
// pages of a write that fails. CIFS first tries to connect again, so its writes can outlast a
// lease. abort calls reset after each turn. The unmount itself always fails, because the mounter
// has the mount open.
func (m *mounted) abort(done <-chan struct{}, reset func()) {
	_ = privately(int(m.root.Fd()), func() error {
		for {
			_ = unix.Unmount(point, unix.MNT_FORCE)
			reset()
			select {
			case <-done:
				return nil
			case <-time.After(pollPause):
			}
		}
	})
}
