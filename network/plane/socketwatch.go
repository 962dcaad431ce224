package plane

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"time"

	"warden"
)

// socketLook is the interval at which the process checks that its socket file still exists.
const socketLook = time.Second

// whileReachable returns a context that ends when the socket file was deleted or replaced. No
// daemon can reach the process then, and the process would keep its successor from the network.
func whileReachable(ctx context.Context, l *net.UnixListener, logger *slog.Logger) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	own, err := os.Lstat(socketFile)
	if err != nil {
		return ctx, cancel
	}
	go func() { // ends with ctx
		for warden.Sleep(ctx, socketLook) {
			if now, err := os.Lstat(socketFile); errors.Is(err, fs.ErrNotExist) || err == nil && !os.SameFile(own, now) {
				logger.Warn("the network process ends, because its socket was deleted; the daemon starts another one")
				l.SetUnlinkOnClose(false) // The name may be that of a successor's socket.
				cancel()
			}
		}
	}()
	return ctx, cancel
}
