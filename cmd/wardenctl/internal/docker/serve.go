// Package docker has the commands that serve the cluster to other programs: "docker serve" for
// Docker's clients, and "dashboard" for a browser.
package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerapi"
	"warden/internal/unixsocket"
	"warden/remote"
)

func Command(c *cli.Run, version string) *cobra.Command {
	return opt.Group("docker", "Let Docker's clients on this machine manage the cluster", "  wardenctl docker serve", serveCommand(c, version))
}

func serveCommand(c *cli.Run, version string) *cobra.Command {
	var path string
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Serve Docker's API on a private socket, and forward it to the cluster",
		Long: `Serve Docker's API on a private socket of this machine, and forward each request over the context or to --host. The
command prints the line that points Docker's clients to the socket, and runs until it is interrupted. It renews the context's key,
and moves to another manager if one fails.

Only you and root can use the socket. Its clients have your grants, and the audit log names you. The managers need no flag for
this. With a folder of guarded zones (--guard-dir), the command forwards no value of a secret.`,
		Example: `  wardenctl docker serve
  wardenctl docker serve --context prod --socket /run/user/1000/prod.sock
  wardenctl docker serve --host ssh://m1.example`,
		Args: opt.Takes(0, 0),
		RunE: c.Streaming(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			folder, err := c.Guarded()
			if err != nil {
				return err
			}
			// Report an unreachable daemon now, and not to each client.
			if _, err := d.Info(ctx); err != nil {
				return err
			}
			l, host, err := listenDocker(strings.TrimPrefix(path, "unix://"), d.Context)
			if err != nil {
				return err
			}
			defer l.Close()
			// A closed terminal leaves no socket behind.
			ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP)
			defer stop()
			line := "export DOCKER_HOST=" + ui.ShellValue(host)
			if isPipe(path) { // for PowerShell
				line = "$env:DOCKER_HOST = '" + strings.ReplaceAll(host, "'", "''") + "'"
			}
			if err := c.Println(line); err != nil {
				return err
			}
			fmt.Fprintf(c.Stderr, "Forwarding Docker's API to %s. Run the line above in another shell. Ctrl-C ends the forwarding.\n",
				ui.Clean(d.To.Name))
			caller := dockerCaller(d)
			if folder != nil {
				caller.Control = withoutSecrets{caller.Control}
			}
			return dockerapi.NewServer(dockerapi.Config{
				Version: version, Logger: slog.New(slog.NewTextHandler(c.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
				Accept: func(ctx context.Context, conn net.Conn) (context.Context, *dockerapi.Caller, error) {
					if isPipe(path) { // Windows has checked the user.
						return ctx, caller, nil
					}
					return ctx, caller, checkPeer(conn)
				},
			}).Serve(ctx, l)
		}),
	}
	cmd.Flags().StringVar(&path, "socket", "",
		"`PATH` of the socket, or on Windows npipe:////./pipe/NAME (default: sockets/CONTEXT.sock in the folder of the contexts)")
	return cmd
}

// listenDocker opens the socket or the named pipe at path, or the socket at the default path for
// the context. host is the address for DOCKER_HOST.
func listenDocker(path, context string) (l net.Listener, host string, err error) {
	if isPipe(path) {
		return listenPipe(path, createPipe)
	}
	if path != "" {
		path, err = filepath.Abs(path)
	} else {
		path, err = remote.UserFolder().DockerSocket(cmp.Or(context, remote.Default))
	}
	if err == nil {
		l, err = unixsocket.Listen(path, 0o600)
	}
	switch {
	case warden.CodeOf(err) == warden.CodeInUse:
		return nil, "", warden.Hint(err, "another `wardenctl docker serve` may be running: use its socket, or choose another path with --socket")
	case err != nil:
		return nil, "", warden.Hint(err, cmp.Or(warden.HintOf(err), "choose another path with --socket"))
	}
	return l, "unix://" + l.Addr().String(), nil
}

// checkPeer refuses other users, even if somebody has widened the socket's mode. Root could read
// the context anyway.
func checkPeer(conn net.Conn) error {
	switch uid, err := unixsocket.PeerUID(conn); {
	case errors.Is(err, errors.ErrUnsupported):
		// The access control list of the folder protects the socket.
		return nil
	case err != nil:
		return warden.Recode(warden.CodeDenied, "identifying the client", err)
	case uid != os.Geteuid() && uid != 0:
		return warden.Errorf(warden.CodeDenied, "", "this socket serves only the user who runs `wardenctl docker serve`")
	}
	return nil
}

// dockerCaller returns the caller that makes the calls of Docker's clients over d.
func dockerCaller(d *cli.Daemon) *dockerapi.Caller {
	if d.Remote != nil {
		return dockerapi.OperatorCaller("self", d.Remote)
	}
	d.Forwards = true
	return dockerapi.LocalCaller("self", explained{d})
}

// explained is a connection to a daemon's socket whose errors say why the daemon is unreachable.
type explained struct{ d *cli.Daemon }

// Invoke implements grpc.ClientConnInterface.
func (e explained) Invoke(ctx context.Context, method string, request, reply any, opts ...grpc.CallOption) error {
	return e.explain(e.conn().Invoke(ctx, method, request, reply, opts...))
}

// NewStream implements grpc.ClientConnInterface.
func (e explained) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := e.conn().NewStream(ctx, desc, method, opts...)
	return s, e.explain(err)
}

func (e explained) conn() *grpc.ClientConn { return e.d.Conn.(*grpc.ClientConn) }

func (e explained) explain(err error) error {
	if err == nil {
		e.d.DialErr.Store(nil)
		return nil
	}
	if cause := e.d.DialErr.Load(); cause != nil && len(status.Convert(err).Details()) == 0 {
		// gRPC would otherwise wait up to two minutes after a long outage.
		e.conn().ResetConnectBackoff()
		return api.Error(e.d.To.Unreachable(*cause))
	}
	return err
}

// withoutSecrets sends no value of a secret to a manager. It refuses the values of all zones,
// because Docker's clients need not name a zone, and a manager could lie about the zone.
type withoutSecrets struct{ api.ControlClient }

func notForwarded(command string) error {
	return api.Error(warden.Hint(warden.Errorf(warden.CodeInvalid, "",
		"`wardenctl docker serve` has a folder of guarded zones, so it sends no secret to the managers in clear"),
		"use `wardenctl "+command+"` or `wardenctl stack deploy`"))
}

// CreateSecret implements api.ControlClient.
func (withoutSecrets) CreateSecret(context.Context, *api.CreateSecretRequest, ...grpc.CallOption) (*api.ChangeReply, error) {
	return nil, notForwarded("secret create --zone ZONE")
}

// UpdateSecret implements api.ControlClient.
func (w withoutSecrets) UpdateSecret(ctx context.Context, r *api.UpdateSecretRequest, opts ...grpc.CallOption) (*api.UpdateSecretReply, error) {
	if len(r.GetData()) > 0 {
		return nil, notForwarded("secret rotate")
	}
	return w.ControlClient.UpdateSecret(ctx, r, opts...)
}
