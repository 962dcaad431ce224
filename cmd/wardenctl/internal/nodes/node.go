// Package nodes has the commands below "node", and rotates the secrets that a removed node has
// seen.
package nodes

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/cmd/wardenctl/internal/await"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/stats"
	"warden/cmd/wardenctl/internal/tasks"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/namelist"
)

func Command(c *cli.Run) *cobra.Command {
	return opt.Group("node", "Manage nodes", "  wardenctl node ls\n  wardenctl node update --availability drain worker-1",
		listCommand(c), inspectCommand(c), tasksCommand(c), stats.NodeCommand(c), updateCommand(c),
		roleCommand(c, api.Role_ROLE_MANAGER), roleCommand(c, api.Role_ROLE_WORKER), approveCommand(c), removeCommand(c),
		confirmOffCommand(c), reportCommand(c))
}

func listCommand(c *cli.Run) *cobra.Command {
	flags := cli.ListFlags{Kind: api.Kind_KIND_NODE}
	return flags.Ls(&cobra.Command{
		Short:   "List nodes",
		Example: "  wardenctl node ls\n  wardenctl node ls --filter role=manager --format '{{.Hostname}} {{.ManagerStatus}}'",
		RunE: flags.Browsing(c, func(ctx context.Context, d *cli.Daemon, r *api.BrowseRequest, _ []string) error {
			nodes, err := d.Browse(ctx, r)
			if err != nil {
				return err
			}
			self := ""
			if info, err := d.Info(ctx); err == nil {
				self = info.GetNodeId()
			}
			bare := flags.Quiet || flags.Format != ""
			var waiting []*api.Line
			var silent, tooOld []string
			err = flags.Print(c, NodeListing(nodes.Only(func(l *api.Line) bool {
				if l.GetNode().GetWaitsAt() != "" && !bare {
					waiting = append(waiting, l)
				}
				if n := l.GetObject().GetNode(); managerStatus(n, l.GetNode()) == "Unreachable" && !bare {
					silent = append(silent, n.GetHostname())
				}
				if n := l.GetObject().GetNode(); clusterhealth.WaitsForUpgrade(n, l.GetNode()) && !bare {
					tooOld = append(tooOld, n.GetHostname())
				}
				return true
			}), self, bare))
			noteLocked(ctx, c, d, silent)
			noteWaiting(c, waiting)
			if len(tooOld) > 0 {
				c.Note("these workers wait for their upgrade, and get no new tasks: %s", namelist.Some(tooOld, 10))
			}
			return err
		}),
	})
}

// noteLocked says that the managers which do not answer may be locked.
func noteLocked(ctx context.Context, c *cli.Run, d *cli.Daemon, silent []string) {
	if len(silent) == 0 {
		return
	}
	if cluster, err := d.ClusterRecord(ctx, true); err == nil && cluster.GetAutolock() {
		c.Note("locked or down: %s. %s", strings.Join(silent, ", "), clusterhealth.BringBack(true))
	}
}

// NodeListing returns the table of nodes. Unless bare is set, it marks the local node and shows a
// pending zone move next to the zone.
func NodeListing(nodes *cli.Lines, self string, bare bool) ui.Listing {
	return ui.Listing{
		Fields: []string{"ID", "Self", "Hostname", "Status", "Availability", "ManagerStatus", "Role", "Zone", "Moving", "Address",
			"Labels", "EngineVersion", "Message"},
		Shown: []string{"ID", "Hostname", "Status", "Availability", "ManagerStatus", "Zone", "EngineVersion"},
		Rows:  nodes.Rows(func(line *api.Line) ui.Row { return Row(line, self, bare) }),
	}
}

// Row returns the table row of one node. Unless bare is set, the row marks the local node, whose ID
// is self, and shows a pending zone move next to the zone.
func Row(line *api.Line, self string, bare bool) ui.Row {
	n, st := line.GetObject().GetNode(), line.GetNode()
	id := n.GetId()
	if !bare && id == self {
		id += " *"
	}
	zone, moving := n.GetZone(), n.Moving(st)
	if !bare && moving != "" {
		zone += " (" + moving + ")"
	}
	status := ui.Title(st.GetLiveness().Word())
	switch {
	case st.GetWaitsAt() != "":
		status = "Waiting"
	case clusterhealth.WaitsForUpgrade(n, st):
		status = "Waiting (upgrade)"
	}
	if len(st.GetNewKey()) > 0 {
		status += " (new key)"
	}
	return ui.Row{
		"ID": id, "Self": n.GetId() == self, "Hostname": n.GetHostname(), "Status": status,
		"Availability": ui.Title(n.GetAvailability().Word()), "ManagerStatus": managerStatus(n, st), "Role": n.EffectiveRole().Word(),
		"Zone": zone, "Moving": moving, "Address": cmp.Or(n.GetAddress(), n.GetIp()), "Labels": ui.LabelText(n.GetLabels()),
		"EngineVersion": n.GetDescription().GetVersion(), "Message": clusterhealth.NodeMessage(n, st),
	}
}

// managerStatus returns the manager status in Docker's terms, or "" for a worker. A manager that
// has no vote yet does not count as reachable.
func managerStatus(n *api.Node, st *api.NodeState) string {
	switch {
	case n.EffectiveRole() != api.Role_ROLE_MANAGER:
		return ""
	case st.GetLeader():
		return "Leader"
	case st.GetReachable() && st.GetRaft() != "voter":
		return "Nonvoter"
	}
	return ui.Title(dockerview.Reachability(st))
}

func inspectCommand(c *cli.Run) *cobra.Command {
	return c.Inspect(api.Kind_KIND_NODE, &cobra.Command{
		Use:     "inspect NODE...",
		Short:   "Show nodes as JSON or text",
		Long:    `Show all details of one or more nodes as JSON. "self" is the node that wardenctl is connected to.`,
		Example: "  wardenctl node inspect --pretty self\n  wardenctl node inspect --format '{{.Certificate.NotAfter}}' worker-1",
	}, func(ctx context.Context, d *cli.Daemon, ref string) (dockerview.Object, error) {
		n, st, err := d.Node(ctx, ref, false)
		if err != nil {
			return nil, err
		}
		var blocks []*api.AddressBlock
		// A node without network settings has no address blocks.
		if n.GetNetwork() != nil {
			if blocks, err = cli.Listed(ctx, d, api.Kind_KIND_ADDRESS_BLOCK, false, (*api.Object).GetAddressBlock, n.GetId()); err != nil {
				return nil, err
			}
		}
		return dockerview.Node(n, st, blocks), nil
	}, ui.NodeFacts...)
}

func tasksCommand(c *cli.Run) *cobra.Command {
	flags := cli.ListFlags{Kind: api.Kind_KIND_TASK}
	cmd := &cobra.Command{
		Use:   "ps [NODE...]",
		Short: "List the tasks of nodes",
		Long: `List the tasks of one or more nodes. Without an argument, list those of "self", the node that wardenctl is
connected to.`,
		Example:           "  wardenctl node ps worker-1\n  wardenctl node ps --filter desired-state=running self",
		Args:              opt.Takes(0, -1),
		ValidArgsFunction: c.Names(api.Kind_KIND_NODE),
		RunE: flags.Browsing(c, func(ctx context.Context, d *cli.Daemon, r *api.BrowseRequest, args []string) error {
			if len(args) == 0 {
				args = []string{"self"}
			}
			if err := c.Each(args, func(ref string) (string, error) {
				n, _, err := d.Node(ctx, ref, flags.Local)
				r.Nodes = append(r.Nodes, n.GetId())
				return "", err
			}); err != nil {
				return err
			}
			return tasks.Print(ctx, c, d, &flags, r)
		}),
	}
	flags.Add(cmd)
	return cmd
}

func updateCommand(c *cli.Run) *cobra.Command {
	var (
		request api.UpdateNodeRequest
		add     = opt.Pairs{}
		wait    await.Flags
	)
	cmd := &cobra.Command{
		Use:   "update [flags] NODE",
		Short: "Change a node's availability, role, labels, zone or addresses",
		Long: `Change a node's availability, role, labels, zone or addresses. --role does the same as "node promote" and "node
demote".

A node with availability "pause" keeps its tasks and gets no new ones. With "drain" its tasks move to other nodes. A task of a
service with --update-order start-first keeps running until its successor is ready, for 10 minutes at most.

With --zone, the node moves to another zone in four steps. Its tasks move to other nodes; it removes all that they had, but
volumes and images; it gets its certificate for the new zone; and it takes tasks of that zone, unless it is paused or drained.
"node ls" shows how far it is. The move waits for a node that is down. To take it back before the second step is done, give the
old zone again.

# Addresses
Tasks with a network of their own cannot call programs of nodes at the addresses that managers see. --address-add refuses them
another address of the node's host, such as that of a second network card. "wardenctl network check" names addresses that nodes
report and nobody has added.`,
		Example: `  wardenctl node update --availability drain worker-1
  wardenctl node update --label-add disk=ssd --label-rm tier worker-1
  wardenctl node update --zone pci worker-2
  wardenctl node update --address-add 192.0.2.7 worker-1`,
		Args: opt.Takes(1, 1), ValidArgsFunction: c.FirstName(api.Kind_KIND_NODE, opt.NoFiles),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			if request.GetAvailability() == 0 && request.GetRole() == 0 && len(add) == 0 && len(request.GetLabelsRemove()) == 0 &&
				request.GetZone() == "" && len(request.GetAddressesAdd())+len(request.GetAddressesRemove()) == 0 {
				return warden.Hint(warden.Errorf(warden.CodeUsage, "", "nothing to change"),
					"give --availability, --role, --label-add, --label-rm, --zone, --address-add or --address-rm")
			}
			ref, err := d.Self(ctx, args[0])
			if err != nil {
				return err
			}
			request.Reference, request.LabelsAdd = ref, add
			reply, err := d.Control.UpdateNode(ctx, &request)
			if err != nil {
				return err
			}
			c.Changed(reply)
			c.Println(args[0])
			if request.GetZone() == "" {
				return nil
			}
			return awaitMove(ctx, &wait, d, reply.GetId(), args[0], request.GetZone())
		}),
	}
	wait.Add(c, cmd)
	cmd.Flags().Lookup("detach").Usage = "with --zone, return at once; this is the default without a terminal. " +
		"--detach=false waits until the node has moved"
	opt.Var(cmd.Flags(), &request.Availability, "availability", "active|pause|drain", "whether the node runs tasks", opt.ParseAvailability)
	opt.Var(cmd.Flags(), &request.Role, "role", "worker|manager", "promote or demote the node", opt.ParseRole)
	cmd.Flags().Var(add, "label-add", "set a label (repeatable)")
	cmd.Flags().StringArrayVar(&request.LabelsRemove, "label-rm", nil, "remove the label `KEY` (repeatable)")
	cmd.Flags().StringVar(&request.Zone, "zone", "", "move the node to this `ZONE`")
	cmd.Flags().StringArrayVar(&request.AddressesAdd, "address-add", nil,
		"keep tasks from this IP `ADDRESS` of the node's host (repeatable)")
	cmd.Flags().StringArrayVar(&request.AddressesRemove, "address-rm", nil, "forget an `ADDRESS` that was added (repeatable)")
	return cmd
}

func roleCommand(c *cli.Run, role api.Role) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "promote NODE...",
		Short: "Promote workers to managers",
		Long: `Promote workers to managers. A new manager gets a new key; in a cluster with autolock its disk never holds an
unsealed key. It votes once it has caught up with the others.`,
		Example:           "  wardenctl node promote worker-1",
		Args:              opt.Takes(1, -1),
		ValidArgsFunction: c.Names(api.Kind_KIND_NODE),
	}
	already, done := "Node %s is already a manager.", "Node %s promoted to a manager in the swarm."
	if role == api.Role_ROLE_WORKER {
		cmd.Use, cmd.Short, cmd.Example = "demote NODE...", "Demote managers to workers", "  wardenctl node demote manager-3"
		cmd.Long = `Demote managers to workers. The old certificate loses a manager's rights at once. The command is refused if the
remaining managers would have no majority.`
		already, done = "Node %s is already a worker.", "Manager %s demoted in the swarm."
	}
	cmd.RunE = c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
		var count managerCount
		defer count.warn(c)
		return c.Each(args, func(ref string) (string, error) {
			n, _, err := d.Node(ctx, ref, false)
			if err != nil {
				return "", err
			}
			if n.GetDesiredRole() == role && n.GetRole() == role {
				return fmt.Sprintf(already, ref), nil
			}
			reply, err := d.Control.UpdateNode(ctx, &api.UpdateNodeRequest{Reference: n.GetId(), Role: role})
			if err != nil {
				return "", err
			}
			if n.GetDesiredRole() != role {
				reply.Warnings = count.changed(reply.GetWarnings())
			}
			c.Changed(reply)
			return fmt.Sprintf(done, ref), nil
		})
	})
	return cmd
}

// managerCount holds back the warning about an even number of managers. A command that changes
// several nodes may pass through even numbers, and only the final number matters.
type managerCount struct{ warning string }

// changed takes the warnings of a call that has changed the number of managers. It stores the
// warning about that number in m, in place of any earlier one, and returns the other warnings.
func (m *managerCount) changed(warnings []string) (others []string) {
	m.warning = ""
	for _, w := range warnings {
		if strings.HasPrefix(w, clusterhealth.AboutManagerCount) {
			m.warning = w
		} else {
			others = append(others, w)
		}
	}
	return others
}

func (m *managerCount) warn(c *cli.Run) {
	if m.warning != "" {
		c.Warn("%s", m.warning)
	}
}
