package cluster

import (
	"bytes"
	"context"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerspec"
	"warden/internal/keys/tpm"
	"warden/internal/placing/rootless"
)

func swarmJoinCommand(c *cli.Run) *cobra.Command {
	var (
		request         api.LocalJoinRequest
		token, fromFile string
		guarded         joinGuardFlags
	)
	cmd := &cobra.Command{
		Use:   "join (--token TOKEN | --token-file FILE) ADDR...",
		Short: "Join this node to a cluster",
		Long: `Join this node to a cluster. If you name several managers, the node joins through the first one that answers.
The token decides the node's role and zone. The node joins only a cluster with the root certificate that the token names, and the token's secret
is never sent over the network. On a node that waits for approval, a token of its role and zone gives that approval.

Other users of this host can read command lines. --token-file reads the token from a file instead, or from standard input if FILE is "-"; a
terminal does not show it. The token and the zone key may be the output of "wardenctl seal", which the daemon opens with its TPM.

ADDR is the HOST[:PORT] of a manager, or a URL of discovery.

# Guarded zones
With --guard and --guard-key, a fresh host joins the guarded zone of the key file, and runs only what the zone's signers have signed. The host
stays guarded until "wardenctl swarm leave --unguard", even if the join fails. A later join never moves the host to another chain: only
"wardenctl swarm guard PIN" does.

` + cli.AddressForms,
		Example: `  wardenctl swarm join --token WDNTKN-1-... 192.0.2.1:2377
  wardenctl swarm join --token-file - 192.0.2.1:2377 192.0.2.2:2377 < token
  wardenctl swarm join --token-file token etcd://192.0.2.7,192.0.2.8/prod`,
		Args: opt.Takes(1, -1),
		RunE: func(cmd *cobra.Command, args []string) error {
			settings, err := guarded.read(c, cmd, fromFile)
			if err != nil {
				return err
			}
			defer clear(settings.GetKeys())
			if fromFile != "" {
				text, err := readToken(cmd.Context(), c, fromFile)
				if err != nil {
					return err
				}
				token = string(text)
			}
			if tpm.Find([]byte(token)) == nil {
				token = string(ui.PlainText([]byte(token)))
			}
			switch {
			case token == "":
				return opt.Usage(cmd, "the join token is empty")
			case strings.TrimSpace(token) == dockerspec.NoToken:
				return warden.Hint(warden.Errorf(warden.CodeInvalid, "joining", "%s", dockerspec.NoTokenReason), dockerspec.NoTokenAdvice)
			case !utf8.ValidString(token):
				return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the join token has characters that cannot be in a token"),
					"copy the whole token as `wardenctl swarm join-token` printed it")
			}
			addresses, err := c.FindManagers(cmd.Context(), args)
			if err != nil {
				return err
			}
			request.Token, request.Addresses, request.Guard = token, addresses, settings
			return c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
				if settings != nil {
					c.WillSendKey(d, "the zone key")
					settings.KeyFile = clearKeyFile(d, guarded.keyFile, settings.Keys)
				}
				if err := mayGetGuard(ctx, d, settings); err != nil {
					return err
				}
				reply, err := d.Local.Join(ctx, &request)
				if err != nil {
					return err
				}
				if reply.GetApproved() {
					if settings != nil {
						c.Warn("an approval changes neither pin nor zone key: `wardenctl swarm guard` does")
					}
					c.Printf("The token has approved this node. It renews its certificate and stays node %s in zone %s.\n",
						ui.Clean(reply.GetNodeId()), ui.Clean(reply.GetZone()))
					return nil
				}
				c.Printf("This node joined a swarm as a %s.\nNode ID: %s, zone: %s\n", reply.GetRole().Word(), reply.GetNodeId(),
					ui.Clean(reply.GetZone()))
				c.WarnAll(reply.GetWarnings())
				if reply.GetRole() == api.Role_ROLE_WORKER && isRootless(ctx, d) {
					c.Warn("this worker runs no tasks, because %s. To make it a manager, run `wardenctl node promote %s` on a manager",
						rootless.Why, ui.Clean(reply.GetNodeId()))
				}
				return reportGuard(ctx, c, d, settings)
			})(cmd, args)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&token, "token", "", "join `TOKEN` (visible to other users of this host: see --token-file)")
	flags.StringVar(&fromFile, "token-file", "", "`FILE` with the join token, \"-\" for standard input")
	flags.StringVar(&request.Advertise, "advertise-addr", "",
		"`ADDRESS` where other nodes reach this node as a manager: an interface, IP address or host name, "+
			"with an optional :PORT (default: the address that a manager sees)")
	guarded.add(cmd)
	listenFlag(flags, &request.Listen)
	opt.Var(flags, &request.Availability, "availability", "active|pause|drain",
		"whether this node runs tasks (default: workers active, managers drain)", opt.ParseAvailability)
	cmd.MarkFlagsOneRequired("token", "token-file")
	cmd.MarkFlagsMutuallyExclusive("token", "token-file")
	return cmd
}

// readToken returns a join token, or a text with boxes.
func readToken(ctx context.Context, c *cli.Run, path string) (raw []byte, err error) {
	const what = "join token"
	if path == "-" && c.Terminal() != nil {
		raw, err = c.Terminal().Ask(ctx, what, tpm.FileMax)
	} else {
		raw, err = readBoxesOr(c, "reading the "+what, path, ui.TextSlack*warden.TokenTextMax)
	}
	if err != nil || tpm.Find(raw) != nil {
		return raw, err
	}
	defer clear(raw)
	input := ui.Console{Stdin: bytes.NewReader(raw)}
	return input.ReadText(ctx, what, "-", warden.TokenTextMax)
}

func leaveCommand(c *cli.Run) *cobra.Command {
	var force, unguard bool
	cmd := &cobra.Command{
		Use:   "leave",
		Short: "Remove this node from its cluster",
		Long: `Remove this node from its cluster. Its tasks stop, and its keys, secrets and state are deleted from its disk.

A manager leaves only with --force. If the last manager leaves, the cluster and all its secrets are lost.

A guarded host loses its zone key, but keeps its pin, chain and volumes, and joins again only with --guard. --unguard also deletes
pin and chain, even after the host has left.`,
		Example: "  wardenctl swarm leave\n  wardenctl swarm leave --force",
		Args:    opt.Takes(0, 0),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			reply, err := d.Local.Leave(ctx, &api.LeaveRequest{Force: force, Unguard: unguard})
			if err != nil {
				return err
			}
			c.WarnAll(reply.GetWarnings())
			c.Println("Node left the swarm.")
			if unguard {
				c.Println("This host is not guarded.")
			}
			return nil
		}),
	}
	cmd.Flags().BoolVarP(&force, "force", "f", false, "leave even if this node is a manager or cannot reach one")
	cmd.Flags().BoolVar(&unguard, "unguard", false, "make this host unguarded, so that it can join an ordinary zone, where managers control it")
	return cmd
}
