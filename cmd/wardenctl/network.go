package main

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
	"warden/dockerview"
)

func networkCommand(c *cli) *cobra.Command {
	return group("network", "Manage networks", "  wardenctl network create backend\n  wardenctl service create --name db --network backend host redis-server",
		networkCreateCommand(c), networkListCommand(c), networkInspectCommand(c), networkRemoveCommand(c), networkCheckCommand(c), rotateTunnelKeysCommand(c))
}

func networkCreateCommand(c *cli) *cobra.Command {
	var (
		request api.CreateNetworkRequest
		labels  = pairs{}
	)
	cmd := &cobra.Command{
		Use:   "create [flags] NAME",
		Short: "Create a network",
		Long: `Create a network. Tasks reach each other only over a network that their services share. There they find each other by the names of the services.
The exception is a task on the host network, which reaches every task of its node. All traffic between nodes is encrypted.

Services of the zone "default" can use the network, or services of each --zone that you name. If all networks of a service are --internal, its tasks
reach nothing outside the cluster, and nothing outside reaches them.

--subnet sets the range of the services' virtual IPs. Tasks get their addresses from their nodes.

Docker's --driver overlay, --scope swarm and --opt encrypted are accepted: every network has these properties.`,
		Example: "  wardenctl network create backend\n  wardenctl network create --internal --zone pci db\n  wardenctl network create --zone default --zone pci front",
		Args:    takes(1, 1),
		RunE: c.with(func(ctx context.Context, d *daemon, args []string) error {
			if err := d.needs(ctx, warden.NetworksVersion, "network create"); err != nil {
				return err
			}
			if request.GetAttachable() {
				if err := d.needs(ctx, warden.HabitsVersion, "--attachable"); err != nil {
					return err
				}
			}
			request.Name, request.Labels = args[0], labels
			if now, err := c.signNetwork(ctx, d, &request); !now {
				return err
			}
			reply, err := d.control.CreateNetwork(ctx, &request)
			if err != nil {
				return err
			}
			c.changed(reply)
			fmt.Fprintln(c.stdout, clean(reply.GetId()))
			return nil
		}),
	}
	c.signFlags(cmd)
	flags := cmd.Flags()
	flags.BoolVar(&request.Attachable, "attachable", false, "record the network as attachable, as files written for Docker expect; only tasks of services can join it")
	subnet := &eachOf{kind: "string", take: func(text string) error {
		if request.Subnet != "" || strings.Contains(text, ",") {
			return refusal{"subnet", "a network has only one subnet", "give one prefix, or leave out --subnet: the network then grows as needed"}
		}
		request.Subnet = text
		return nil
	}}
	flags.Var(subnet, "subnet", "`PREFIX` for the virtual IPs of services, such as 10.9.0.0/24 (default: from the address pools of the cluster)")
	flags.BoolVar(&request.Internal, "internal", false, "do not connect the network to the world outside the cluster")
	flags.Var(labels, "label", "set a label (repeatable)")
	flags.StringArrayVar(&request.Zones, "zone", nil, "`ZONE` whose services can use the network (repeatable; default \""+warden.DefaultZone+"\")")
	return cmd
}

func networkListCommand(c *cli) *cobra.Command {
	var flags listFlags
	keys := []string{"id", "name", "label", "zone", "driver", "scope"}
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List networks",
		Example: "  wardenctl network ls\n  wardenctl network ls --filter zone=pci --format '{{.Name}} {{.Services}}'",
		Args:    takes(0, 0),
		RunE: c.with(func(ctx context.Context, d *daemon, _ []string) error {
			f, err := parseFilters(flags.filters, keys...)
			if err != nil {
				return err
			}
			if err := d.needs(ctx, warden.NetworksVersion, "network ls"); err != nil {
				return err
			}
			reply, err := d.list(ctx, api.Kind_KIND_NETWORK, flags.local)
			if err != nil {
				return err
			}
			return flags.print(c, networkListing(reply, &flags, f, time.Now()))
		}),
	}
	flags.add(cmd, keys...)
	return cmd
}

// networkListing returns the table of networks, sorted by name. Pure.
func networkListing(reply *api.ListReply, flags *listFlags, f filters, now time.Time) listing {
	uses := map[string]*api.NetworkUse{}
	for _, u := range reply.GetNetworks() {
		uses[u.GetNetworkId()] = u
	}
	networks := slices.SortedFunc(slices.Values(pick(reply, (*api.Object).GetNetwork)), func(a, b *api.Network) int { return cmp.Compare(a.GetName(), b.GetName()) })
	var rows []row
	for _, n := range networks {
		if !f.fits("id", prefix(n.GetId())) || !f.fits("name", prefix(n.GetName())) || !f.fits("label", label(n.GetLabels())) ||
			!f.fits("driver", word(dockerview.NetworkDriver)) || !f.fits("scope", word(dockerview.NetworkScope)) ||
			!f.fits("zone", func(want string) bool { return slices.Contains(n.GetZones(), want) }) {
			continue
		}
		rows = append(rows, row{
			"ID": flags.id(n.GetId()), "Name": n.GetName(), "Driver": dockerview.NetworkDriver, "Scope": dockerview.NetworkScope, "Internal": fmt.Sprint(n.GetInternal()),
			"Zones": strings.Join(n.GetZones(), ","), "Services": fmt.Sprint(len(uses[n.GetId()].GetServices())), "Subnet": n.GetSubnet(), "Labels": labelText(n.GetLabels()),
			"CreatedAt": ago(n.GetMeta().GetCreatedNs(), now),
		})
	}
	return listing{
		fields: []string{"ID", "Name", "Driver", "Scope", "Zones", "Internal", "Services", "Subnet", "Labels", "CreatedAt"},
		shown:  []string{"ID", "Name", "Zones", "Internal", "Services"}, rows: rowsOf(rows),
	}
}

func networkInspectCommand(c *cli) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:               "inspect NETWORK...",
		Short:             "Show networks as JSON, with their services, virtual IPs and tasks",
		Example:           "  wardenctl network inspect backend\n  wardenctl network inspect --format '{{range .Services}}{{.Name}} {{.VIP}}{{println}}{{end}}' backend",
		Args:              takes(1, -1),
		ValidArgsFunction: names(c, api.Kind_KIND_NETWORK),
		RunE: c.reading(inspecting(c, &format, func(ctx context.Context, d *daemon, ref string) (dockerview.Object, error) {
			reply, err := d.list(ctx, api.Kind_KIND_NETWORK, false, ref)
			if err != nil {
				return nil, err
			}
			networks := pick(reply, (*api.Object).GetNetwork)
			if len(networks) != 1 || len(reply.GetNetworks()) != 1 {
				return nil, noObject("network", ref)
			}
			n, use := networks[0], reply.GetNetworks()[0]
			blocks, err := listed(ctx, d, api.Kind_KIND_ADDRESS_BLOCK, false, (*api.Object).GetAddressBlock, n.GetId())
			if err != nil {
				return nil, err
			}
			tasks, err := d.networkTasks(ctx, use)
			if err != nil {
				return nil, err
			}
			return dockerview.Network(n, use, blocks, tasks), nil
		})),
	}
	formatFlag(cmd, &format)
	return cmd
}

// networkTasks returns the tasks of the services in a network that have an address and are to run.
func (d *daemon) networkTasks(ctx context.Context, use *api.NetworkUse) (tasks []dockerview.NetworkTask, err error) {
	var services []string
	for _, m := range use.GetServices() {
		services = append(services, m.GetServiceId())
	}
	if len(services) == 0 {
		return nil, nil
	}
	found, err := d.browse(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: services})
	if err != nil {
		return nil, err
	}
	for line, err := range found.each() {
		if err != nil {
			return nil, err
		}
		if t := line.GetObject().GetTask(); t.GetAddress() != "" && !t.GetStatus().GetState().Ended() {
			tasks = append(tasks, dockerview.NetworkTask{Task: t, Hostname: line.GetHostname()})
		}
	}
	return tasks, nil
}

func networkRemoveCommand(c *cli) *cobra.Command {
	return signedRemoval(c, api.Kind_KIND_NETWORK, api.ControlClient.RemoveNetwork, &cobra.Command{
		Use:               "rm NETWORK...",
		Aliases:           []string{"remove"},
		Short:             "Remove networks that no service is in",
		Example:           "  wardenctl network rm backend",
		Args:              takes(1, -1),
		ValidArgsFunction: names(c, api.Kind_KIND_NETWORK),
	})
}

func rotateTunnelKeysCommand(c *cli) *cobra.Command {
	return &cobra.Command{
		Use:   "rotate-keys",
		Short: "Replace the keys that encrypt the traffic between nodes",
		Long: `Replace the tunnel keys, which encrypt the traffic between nodes. Each node creates its own new key. Open connections continue.
"node inspect" shows the public keys.`,
		Example: "  wardenctl network rotate-keys",
		Args:    takes(0, 0),
		RunE: c.with(func(ctx context.Context, d *daemon, _ []string) error {
			if err := d.needs(ctx, warden.NetworksVersion, "network rotate-keys"); err != nil {
				return err
			}
			reply, err := d.control.RotateTunnelKeys(ctx, &api.RotateTunnelKeysRequest{})
			if err != nil {
				return err
			}
			c.changed(reply)
			_, err = fmt.Fprintln(c.stdout, "All nodes are replacing their tunnel keys.")
			return writeFailed(err)
		}),
	}
}
