package daemon

import (
	"context"
	"fmt"
	"net"

	"google.golang.org/grpc/peer"

	"warden/dockerapi"
	"warden/internal/inproc"
)

// serveDocker serves Docker's API on the socket l until stop is called. Each request makes the
// calls that wardenctl would make on the local socket, in the name of the same user. l may be nil.
func (d *Daemon) serveDocker(ctx context.Context, l net.Listener, calls *localAPI) (stop func()) {
	if l == nil {
		return func() {}
	}
	conn := &inproc.Conn{Interceptor: calls.decide}
	calls.register(conn)
	server := dockerapi.NewServer(dockerapi.Config{Logger: d.logger.With("part", "docker"), Version: d.cfg.Version,
		Accept: func(ctx context.Context, c net.Conn) (context.Context, *dockerapi.Caller, error) {
			_, who, err := peerCredentials{}.ServerHandshake(c)
			if err != nil {
				return nil, nil, err
			}
			caller := dockerapi.LocalCaller(fmt.Sprint("uid:", who.(socketCaller).uid), conn)
			return peer.NewContext(ctx, &peer.Peer{AuthInfo: who}), caller, nil
		}})
	return background(ctx, func(ctx context.Context) {
		if err := server.Serve(ctx, l); err != nil {
			d.fail(err)
		}
	})
}
