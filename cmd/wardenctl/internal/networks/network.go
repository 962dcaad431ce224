// Package networks has the commands below "network".
package networks

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/signing"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerspec"
	"warden/dockerview"
	"warden/internal/clients/browse"
	"warden/internal/clients/specrule"
	"warden/internal/typed"
)

func Command(c *cli.Run) *cobra.Command {
	return opt.Group("network", "Manage networks",
		"  wardenctl network create backend\n  wardenctl service create --name app --network backend registry.example/app",
		createCommand(c), listCommand(c), inspectCommand(c), removeCommand(c), checkCommand(c), rotateTunnelKeysCommand(c))
}

func createCommand(c *cli.Run) *cobra.Command {
	var (
		request = api.CreateNetworkRequest{Options: map[string]string{}}
		labels  = opt.Pairs{}
		ipv6    bool
	)
	cmd := &cobra.Command{
		Use:   "create [flags] NAME",
		Short: "Create a network",
		Long: `Create a network. Tasks reach each other only over a network that their services share. There they find each other
by the names of the services. The exception is a task on the host network, which reaches every task of its node. All traffic
between nodes is encrypted.

Services of the zone "default" can use the network, or services of each --zone that you name. If all networks of a service are
--internal, its tasks reach nothing outside the cluster, and nothing outside reaches them.

--subnet sets the range of the services' virtual IPs. Tasks get their addresses from their nodes.

Docker's --driver overlay, --scope swarm and --opt encrypted are accepted: every network has these properties.`,
		Example: `  wardenctl network create backend
  wardenctl network create --internal --zone pci db
  wardenctl network create --zone default --zone pci front`,
		Args: opt.Takes(1, 1),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			if ipv6 {
				request.Options[specrule.IPv6Option] = "true"
			}
			request.Name, request.Labels = args[0], labels
			if len(request.Zones) == 0 {
				if err := c.ConfirmDefaultZone(ctx, c.WarnOfDefaultZone(ctx, d, "network "+request.Name)); err != nil {
					return err
				}
			}
			if now, err := signing.SignNetwork(ctx, c, d, &request); !now {
				return err
			}
			reply, err := d.Control.CreateNetwork(ctx, &request)
			if err != nil {
				return err
			}
			c.Changed(reply)
			c.Println(ui.Clean(reply.GetId()))
			return nil
		}),
	}
	c.SignFlags(cmd)
	flags := cmd.Flags()
	flags.Lookup("yes").Usage = cli.YesAfterWarning
	flags.BoolVar(&request.Attachable, "attachable", false,
		"record the network as attachable, as files written for Docker expect; only tasks of services can join it")
	subnet := &opt.EachOf{Kind: "string", Take: func(text string) error {
		if strings.Contains(text, ":") {
			return opt.Refuse("subnet", dockerspec.WhyNoIPv6Subnet, "leave out the IPv6 subnet; IPv6 towards the outside needs none")
		}
		if request.Subnet != "" || strings.Contains(text, ",") {
			return opt.Refuse("subnet", "a network has only one subnet",
				"give one prefix, or leave out --subnet: the network then grows as needed")
		}
		request.Subnet = text
		return nil
	}}
	flags.Var(subnet, "subnet",
		"`PREFIX` for the virtual IPs of services, such as 10.9.0.0/24 (default: from the address pools of the cluster)")
	flags.VarP(&opt.EachOf{Kind: "value", Take: func(text string) error { return takeOption(&request, text) }}, "opt", "o",
		"set the MTU of tasks with "+api.MTUOption+"=BYTES (default: nodes probe their paths)")
	flags.BoolVar(&request.Internal, "internal", false, "do not connect the network to the world outside the cluster")
	flags.BoolVar(&ipv6, "ipv6", false, "fail unless the network's zones allow IPv6; the zone alone decides whether tasks have it")
	flags.VarP(labels, "label", "l", "set a label (repeatable)")
	flags.StringArrayVar(&request.Zones, "zone", nil,
		"`ZONE` whose services can use the network (repeatable; default \""+warden.DefaultZone+"\")")
	return cmd
}

// takeOption adds one value of --opt to the request.
func takeOption(request *api.CreateNetworkRequest, text string) error {
	key, value, _ := strings.Cut(typed.PlainCounts(text), "=")
	switch on, _ := typed.Bool(value); {
	case key == "encrypted" && (value == "" || on):
	case key == api.MTUOption:
		if _, err := api.ParseMTU(value); err != nil {
			return opt.Refuse("opt", err.Error(), "leave out the flag; nodes then find the MTU themselves")
		}
		request.Options = map[string]string{key: value}
	default:
		return opt.Refuse("opt", "networks are always encrypted, and their only option is "+api.MTUOption, "leave out the flag")
	}
	return nil
}

func listCommand(c *cli.Run) *cobra.Command {
	flags := cli.ListFlags{Keys: []string{"id", "name", "label", "zone", "driver", "scope"}}
	return flags.Ls(&cobra.Command{
		Short:   "List networks",
		Example: "  wardenctl network ls\n  wardenctl network ls --zone pci --format '{{.Name}} {{.Services}}'",
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			f, err := flags.Wanted(ctx, c, d)
			if err != nil {
				return err
			}
			reply, err := d.List(ctx, api.Kind_KIND_NETWORK, flags.Local)
			if err != nil {
				return err
			}
			return flags.Print(c, networkListing(reply, &flags, f, time.Now()))
		}),
	})
}

// networkListing returns the table of networks, sorted by name. Pure.
func networkListing(reply *api.ListReply, flags *cli.ListFlags, f opt.Filters, now time.Time) ui.Listing {
	uses := map[string]*api.NetworkUse{}
	for _, u := range reply.GetNetworks() {
		uses[u.GetNetworkId()] = u
	}
	networks := slices.SortedFunc(slices.Values(browse.Pick(reply, (*api.Object).GetNetwork)), func(a, b *api.Network) int {
		return cmp.Compare(a.GetName(), b.GetName())
	})
	var rows []ui.Row
	for _, n := range networks {
		if !f.Fits("id", opt.Prefix(n.GetId())) || !f.Fits("name", opt.Prefix(n.GetName())) || !f.Fits("label", label(n.GetLabels())) ||
			!f.Fits("driver", opt.Word(dockerview.NetworkDriver)) || !f.Fits("scope", opt.Word(dockerview.NetworkScope)) ||
			!f.Fits("zone", opt.Among(n.GetZones()...)) {
			continue
		}
		rows = append(rows, ui.Row{
			"ID": flags.ID(n.GetId()), "Name": n.GetName(), "Driver": dockerview.NetworkDriver, "Scope": dockerview.NetworkScope,
			"Internal": fmt.Sprint(n.GetInternal()),
			"Zones":    strings.Join(n.GetZones(), ","), "Services": fmt.Sprint(len(uses[n.GetId()].GetServices())), "Subnet": n.GetSubnet(),
			"Labels":    ui.LabelText(n.GetLabels()),
			"CreatedAt": ui.Ago(n.GetMeta().GetCreatedNs(), now),
		})
	}
	return ui.Listing{
		Fields: []string{"ID", "Name", "Driver", "Scope", "Zones", "Internal", "Services", "Subnet", "Labels", "CreatedAt"},
		Shown:  []string{"ID", "Name", "Zones", "Internal", "Services"}, Rows: ui.RowsOf(rows),
	}
}

func inspectCommand(c *cli.Run) *cobra.Command {
	return c.Inspect(api.Kind_KIND_NETWORK, &cobra.Command{
		Use:   "inspect NETWORK...",
		Short: "Show networks as JSON or text, with their services, virtual IPs and tasks",
		Example: `  wardenctl network inspect --pretty backend
  wardenctl network inspect --format '{{range .Services}}{{.Name}} {{.VIP}}{{println}}{{end}}' backend`,
	}, func(ctx context.Context, d *cli.Daemon, ref string) (dockerview.Object, error) {
		reply, err := d.List(ctx, api.Kind_KIND_NETWORK, false, ref)
		if err != nil {
			return nil, err
		}
		networks := browse.Pick(reply, (*api.Object).GetNetwork)
		if len(networks) != 1 || len(reply.GetNetworks()) != 1 {
			return nil, cli.NoObject("network", ref)
		}
		n, use := networks[0], reply.GetNetworks()[0]
		blocks, err := cli.Listed(ctx, d, api.Kind_KIND_ADDRESS_BLOCK, false, (*api.Object).GetAddressBlock, n.GetId())
		if err != nil {
			return nil, err
		}
		tasks, err := networkTasks(ctx, d, use)
		if err != nil {
			return nil, err
		}
		return dockerview.Network(n, use, blocks, tasks), nil
	})
}

// networkTasks returns the tasks of the services in a network that have an address and are to run.
func networkTasks(ctx context.Context, d *cli.Daemon, use *api.NetworkUse) (tasks []dockerview.NetworkTask, err error) {
	var services []string
	for _, m := range use.GetServices() {
		services = append(services, m.GetServiceId())
	}
	if len(services) == 0 {
		return nil, nil
	}
	for line, err := range d.EachLine(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: services}) {
		if err != nil {
			return nil, err
		}
		if t := line.GetObject().GetTask(); t.GetAddress() != "" && !t.GetStatus().GetState().Ended() {
			tasks = append(tasks, dockerview.NetworkTask{Task: t, Hostname: line.GetHostname()})
		}
	}
	return tasks, nil
}

func removeCommand(c *cli.Run) *cobra.Command {
	return signing.Removal(c, api.Kind_KIND_NETWORK, api.ControlClient.RemoveNetwork, &cobra.Command{
		Use:     "rm NETWORK...",
		Short:   "Remove networks that no service is in",
		Example: "  wardenctl network rm backend",
	})
}

func rotateTunnelKeysCommand(c *cli.Run) *cobra.Command {
	return &cobra.Command{
		Use:   "rotate-keys",
		Short: "Replace the keys that encrypt the traffic between nodes",
		Long: `Replace the tunnel keys, which encrypt the traffic between nodes. Each node creates its own new key. Open connections continue.
"node inspect" shows the public keys.`,
		Example: "  wardenctl network rotate-keys",
		Args:    opt.Takes(0, 0),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			if err := c.Outcome(d.Control.RotateTunnelKeys(ctx, &api.RotateTunnelKeysRequest{})); err != nil {
				return err
			}
			return c.Println("All nodes are replacing their tunnel keys.")
		}),
	}
}

// label returns a test that matches "key" or "key=value" against labels.
func label(labels map[string]string) func(string) bool {
	return func(want string) bool {
		key, value, exact := strings.Cut(want, "=")
		have, ok := labels[key]
		return ok && (!exact || have == value)
	}
}
