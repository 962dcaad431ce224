package plane

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"warden"
)

// socketLook is the interval at which the process checks that its socket file still exists.
const socketLook = time.Second

// watchedSocket is a listener whose socket file may be deleted or replaced by another program.
type watchedSocket struct {
	*net.UnixListener
	file fs.FileInfo

	mu       sync.Mutex // guards isClosed, and is held while the file is compared or removed
	isClosed bool
}

// watchSocket takes over the removal of the listener's socket file.
func watchSocket(l *net.UnixListener) (*watchedSocket, error) {
	l.SetUnlinkOnClose(false)
	file, err := os.Lstat(socketFile)
	return &watchedSocket{UnixListener: l, file: file}, err
}

// Close closes the listener. It removes the socket file unless the path belongs to a successor.
func (s *watchedSocket) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now, err := os.Lstat(socketFile); !s.isClosed && err == nil && os.SameFile(s.file, now) {
		_ = os.Remove(socketFile) // If this fails, the next process removes the file.
	}
	s.isClosed = true
	return s.UnixListener.Close()
}

// isLost reports whether another program has deleted or replaced the file of the open socket.
func (s *watchedSocket) isLost() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, err := os.Lstat(socketFile)
	return !s.isClosed && (errors.Is(err, fs.ErrNotExist) || err == nil && !os.SameFile(s.file, now))
}

// whileReachable returns a context that ends when the socket file is deleted or replaced. The
// process must exit in that case, because no daemon can reach it and its lock would block a
// successor.
func (s *watchedSocket) whileReachable(ctx context.Context, logger *slog.Logger) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() { // ends with ctx
		for warden.Sleep(ctx, socketLook) {
			if s.isLost() {
				logger.Warn("the network process ends, because its socket was deleted; the daemon starts another one")
				cancel()
			}
		}
	}()
	return ctx, cancel
}
