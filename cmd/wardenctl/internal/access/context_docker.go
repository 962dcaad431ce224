package access

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
)

// exportDocker runs `context export --docker`. args are the context's name, and the folder unless
// that has the default name.
func exportDocker(c *cli.Run, cmd *cobra.Command, args []string, ttl time.Duration) error {
	dir, err := filepath.Abs(append(args, args[0]+"-docker")[1])
	if err != nil || len(args) > 1 && (args[1] == "-" || args[1] == "") {
		return opt.Usage(cmd, "--docker writes three files, so it needs a folder")
	}
	c.Context, c.Host = args[0], ""
	return c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
		folder, err := c.Guarded()
		if err != nil {
			return err
		}
		if folder != nil {
			c.Warn("with these files, Docker's clients send secrets to the managers in clear, also those for a guarded zone: " +
				"`wardenctl docker serve` holds secrets back")
		}
		key, err := d.Remote.ExportDocker(ctx, dir, ttl)
		if err != nil {
			return err
		}
		fmt.Fprintf(c.Stderr, "Written to %s. The folder holds key %s, which works until %s: keep it secret.\n", ui.Clean(dir),
			ui.Clean(key.GetId()), ui.Moment(key.GetExpiresNs()))
		me, err := d.Remote.Connect(ctx)
		if err != nil {
			return err
		}
		host := dockerHost(me, d.Remote.Address())
		if host == "" {
			host = "MANAGER:2376"
			c.Warn("manager %s does not serve Docker's API: start a manager with `warden run --docker-listen 0.0.0.0:2376`, "+
				"or use `wardenctl docker serve`", me.GetHostname())
		}
		return c.Printf("export DOCKER_HOST=%s DOCKER_CERT_PATH=%s DOCKER_TLS_VERIFY=1\n",
			ui.ShellValue("tcp://"+host), ui.ShellValue(dir))
	})(cmd, args)
}

// dockerHost returns the HOST:PORT at which the manager that has answered serves Docker's API, or
// "" if it does not. dialled is the address that has led to the manager. Pure.
func dockerHost(me *api.WhoAmIReply, dialled string) string {
	host, port, err := net.SplitHostPort(me.GetDockerAddress())
	if err != nil {
		return ""
	}
	// The manager's certificate names its own address, but perhaps not the one that was dialled.
	for _, m := range me.GetManagers().GetManagers() {
		if m.GetNodeId() == me.GetNodeId() {
			dialled = m.GetAddress()
		}
	}
	if host == "" {
		host, _, _ = net.SplitHostPort(dialled)
	}
	return net.JoinHostPort(host, port)
}
