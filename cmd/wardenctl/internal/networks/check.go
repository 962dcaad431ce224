package networks

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/netip"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/lazy"
	"warden/internal/namelist"
	"warden/internal/shellword"
)

func checkCommand(c *cli.Run) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "check [SERVICE [SERVICE|ADDRESS:PORT]]",
		Short: "Find out why services cannot reach each other",
		Long: `Find out why services cannot reach each other. For each problem, the command names the node and says what to do.

Without arguments, it checks the network of all nodes. With one service, it finds out why nobody can call this service. With two,
it finds out why the first cannot call the second: for example, they share no network, no task is ready, or a firewall closes a
UDP port between two nodes. With a service and an IP address, it names the rule that allows or refuses the call, such as the
zone's egress list, and the nodes that have no route there. It sends no packet to that address.

Notes at the end say why IPv6 clients are refused. They also name addresses that only a node itself reports, and the services on
the host network, which reach every task of their nodes. The exit code is 1 if something is wrong.`,
		Example: `  wardenctl network check
  wardenctl network check web db
  wardenctl network check web 10.1.2.3:5432
  wardenctl network check web '[2001:db8::1]:5432'`,
		Args: opt.Takes(0, 2),
		ValidArgsFunction: func(cmd *cobra.Command, given []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(given) > 1 {
				return nil, opt.NoFiles
			}
			return c.Names(api.Kind_KIND_SERVICE)(cmd, given, begun)
		},
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			request := &api.DiagnoseNetworkRequest{Services: args}
			if len(args) == 2 && isAddress(args[1]) {
				if name, _, _ := strings.Cut(args[1], ":"); namedPort().MatchString(args[1]) {
					return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "%q is neither a service nor an IP address", warden.Clip(args[1])),
						"name a service without the port: `wardenctl network check "+shellword.Quote(args[0])+" "+name+"`; "+
							"for an outside host, give its IP address")
				}
				request.Services, request.Destination = args[:1], args[1]
			}
			reply, err := d.Control.DiagnoseNetwork(ctx, request)
			if err != nil {
				return err
			}
			return writeFindings(c.Stdout, reply, format)
		}),
	}
	ui.FormatFlag(cmd, &format)
	return cmd
}

// namedPort matches a name with a port, such as db:5432 or dns:53/udp.
var namedPort = lazy.Regexp(`^[\w.-]*[A-Za-z][\w.-]*:[^:]*$`)

// isAddress reports whether an argument is meant as an address, and not as a service.
func isAddress(arg string) bool {
	_, err := netip.ParseAddr(arg)
	return err == nil || strings.ContainsAny(arg, ":/")
}

// writeFindings prints each finding with its node and its hint. It returns an error if there are
// problems, so that the exit code is not zero.
func writeFindings(w io.Writer, reply *api.DiagnoseNetworkReply, format string) (err error) {
	found := reply.GetFindings()
	if format != "" {
		view := dockerview.Object{{"Nodes", reply.GetNodes()}, {"Problems", findingViews(found)}, {"Notes", findingViews(reply.GetNotes())}}
		err = ui.WriteObjects(w, []dockerview.Object{view}, format)
	} else {
		if len(found) == 0 {
			_, err = fmt.Fprintf(w, "No problems found. Checked %s.\n", namelist.Plural(int(reply.GetNodes()), "node", "nodes"))
		}
		err = cmp.Or(ui.WriteFailed(err), writeAll(w, found, ""), writeAll(w, reply.GetNotes(), "note: "))
	}
	if err != nil || len(found) == 0 {
		return err
	}
	return ui.WithExit(warden.Errorf(warden.CodeUnavailable, "checking the network", "%s",
		namelist.Plural(len(found), "problem", "problems")), ui.ExitFailed)
}

// writeAll prints findings, each after the prefix.
func writeAll(w io.Writer, all []*api.NodeFinding, prefix string) error {
	for _, f := range all {
		text := f.GetFinding().GetText()
		if f.GetNodeId() != "" {
			text = "node " + f.GetHostname() + ": " + text
		}
		if _, err := fmt.Fprintln(w, prefix+ui.Clean(text)); err != nil {
			return ui.WriteFailed(err)
		}
		if hint := f.GetFinding().GetHint(); hint != "" {
			fmt.Fprintf(w, "  %s\n", ui.Clean(hint))
		}
	}
	return nil
}

func findingViews(all []*api.NodeFinding) []dockerview.Object {
	views := make([]dockerview.Object, len(all))
	for i, f := range all {
		views[i] = dockerview.Object{{"NodeID", f.GetNodeId()}, {"Node", f.GetHostname()},
			{"Text", f.GetFinding().GetText()}, {"Hint", f.GetFinding().GetHint()}}
	}
	return views
}
