package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/dockerview"
)

func nodeCommand(c *cli) *cobra.Command {
	return group("node", "Manage nodes", "  wardenctl node ls\n  wardenctl node update --availability drain worker-1",
		nodeListCommand(c), nodeInspectCommand(c), nodeTasksCommand(c), nodeUpdateCommand(c),
		nodeRoleCommand(c, api.Role_ROLE_MANAGER), nodeRoleCommand(c, api.Role_ROLE_WORKER), nodeApproveCommand(c), nodeRemoveCommand(c))
}

func nodeListCommand(c *cli) *cobra.Command {
	var flags listFlags
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List nodes",
		Example: "  wardenctl node ls\n  wardenctl node ls --filter role=manager --format '{{.Hostname}} {{.ManagerStatus}}'",
		Args:    takes(0, 0),
		RunE: c.reading(func(ctx context.Context, d *daemon, _ []string) error {
			r, err := flags.request(api.Kind_KIND_NODE)
			if err != nil {
				return err
			}
			nodes, err := d.browse(ctx, r)
			if err != nil {
				return err
			}
			self := ""
			if info, err := d.local.Info(ctx, &api.InfoRequest{}); err == nil {
				self = info.GetNodeId()
			}
			bare := flags.quiet || flags.format != ""
			var waiting []*api.Line
			err = flags.print(c, nodeListing(nodes.only(func(l *api.Line) bool {
				if l.GetNode().GetWaitsAt() != "" && !bare {
					waiting = append(waiting, l)
				}
				return true
			}), self, bare))
			c.noteWaiting(waiting)
			return err
		}),
	}
	flags.add(cmd, api.FilterKeys(api.Kind_KIND_NODE)...)
	return cmd
}

// nodeListing returns the table of nodes. Unless bare is set, it marks the local node and shows a
// pending zone move next to the zone.
func nodeListing(nodes *lines, self string, bare bool) listing {
	return listing{
		fields: []string{"ID", "Self", "Hostname", "Status", "Availability", "ManagerStatus", "Role", "Zone", "Moving", "Address", "Labels", "EngineVersion", "Message"},
		shown:  []string{"ID", "Hostname", "Status", "Availability", "ManagerStatus", "Zone", "EngineVersion"},
		rows:   nodes.rows(func(line *api.Line) row { return nodeRow(line, self, bare) }),
	}
}

func nodeRow(line *api.Line, self string, bare bool) row {
	n, st := line.GetObject().GetNode(), line.GetNode()
	id := n.GetId()
	if !bare && id == self {
		id += " *"
	}
	zone, moving := n.GetZone(), n.Moving(st)
	if !bare && moving != "" {
		zone += " (" + moving + ")"
	}
	status := title(st.GetLiveness().Word())
	if st.GetWaitsAt() != "" {
		status = "Waiting"
	}
	if len(st.GetNewKey()) > 0 {
		status += " (new key)"
	}
	return row{
		"ID": id, "Self": n.GetId() == self, "Hostname": n.GetHostname(), "Status": status,
		"Availability": title(n.GetAvailability().Word()), "ManagerStatus": managerStatus(n, st), "Role": n.EffectiveRole().Word(),
		"Zone": zone, "Moving": moving, "Address": cmp.Or(n.GetAddress(), n.GetIp()), "Labels": labelText(n.GetLabels()),
		"EngineVersion": n.GetDescription().GetVersion(), "Message": st.GetMessage(),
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
	return title(dockerview.Reachability(st))
}

func nodeInspectCommand(c *cli) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:               "inspect NODE...",
		Short:             "Show nodes as JSON or text",
		Long:              `Show all details of one or more nodes as JSON. "self" is the node that wardenctl is connected to.`,
		Example:           "  wardenctl node inspect --pretty self\n  wardenctl node inspect --format '{{.Certificate.NotAfter}}' worker-1",
		Args:              takes(1, -1),
		ValidArgsFunction: names(c, api.Kind_KIND_NODE),
		RunE: c.reading(inspecting(c, &format, func(ctx context.Context, d *daemon, ref string) (dockerview.Object, error) {
			n, st, err := d.node(ctx, ref, false)
			if err != nil {
				return nil, err
			}
			var blocks []*api.AddressBlock
			// otherwise the node has no address blocks, and the manager may be too old to list them
			if n.GetNetwork() != nil {
				if blocks, err = listed(ctx, d, api.Kind_KIND_ADDRESS_BLOCK, false, (*api.Object).GetAddressBlock, n.GetId()); err != nil {
					return nil, err
				}
			}
			return dockerview.Node(n, st, blocks), nil
		}, nodeFacts...)),
	}
	formatFlag(cmd, &format)
	prettyFlag(cmd, &format, "show what matters most as text")
	return cmd
}

func nodeTasksCommand(c *cli) *cobra.Command {
	var flags listFlags
	cmd := &cobra.Command{
		Use:               "ps [NODE...]",
		Short:             "List the tasks of nodes",
		Long:              `List the tasks of one or more nodes. Without an argument, list those of "self", the node that wardenctl is connected to.`,
		Example:           "  wardenctl node ps worker-1\n  wardenctl node ps --filter desired-state=running self",
		Args:              takes(0, -1),
		ValidArgsFunction: names(c, api.Kind_KIND_NODE),
		RunE: c.reading(func(ctx context.Context, d *daemon, args []string) error {
			r, err := flags.request(api.Kind_KIND_TASK)
			if err != nil {
				return err
			}
			if len(args) == 0 {
				args = []string{"self"}
			}
			if err := c.each(args, func(ref string) (string, error) {
				n, _, err := d.node(ctx, ref, flags.local)
				r.Nodes = append(r.Nodes, n.GetId())
				return "", err
			}); err != nil {
				return err
			}
			return printTasks(c, ctx, d, &flags, r)
		}),
	}
	flags.addForTasks(cmd)
	return cmd
}

func nodeUpdateCommand(c *cli) *cobra.Command {
	var (
		request api.UpdateNodeRequest
		add     = pairs{}
		wait    awaiting
	)
	cmd := &cobra.Command{
		Use:   "update [flags] NODE",
		Short: "Change a node's availability, role, labels, zone or addresses",
		Long: `Change a node's availability, role, labels, zone or addresses. --role does the same as "node promote" and "node demote".

A node with availability "pause" keeps its tasks and gets no new ones. With "drain" its tasks move to other nodes.
A task of a service with --update-order start-first keeps running until its successor is ready, for 10 minutes at most.

With --zone, the node moves to another zone in four steps. Its tasks move to other nodes; it removes all that they had, but volumes and images; it gets its
certificate for the new zone; and it takes tasks of that zone, unless it is paused or drained. "node ls" shows how far it is. The move waits for a node that
is down. To take it back before the second step is done, give the old zone again.

Tasks with a network of their own cannot call programs of nodes at the addresses that managers see. --address-add refuses them another address of the
node's host, such as that of a second network card. "wardenctl network check" names addresses that nodes report and nobody has added.`,
		Example: "  wardenctl node update --availability drain worker-1\n  wardenctl node update --label-add disk=ssd --label-rm tier worker-1\n  wardenctl node update --zone pci worker-2\n  wardenctl node update --address-add 192.0.2.7 worker-1",
		Args:    takes(1, 1), ValidArgsFunction: name(c, api.Kind_KIND_NODE, noFiles),
		RunE: c.with(func(ctx context.Context, d *daemon, args []string) error {
			if request.GetAvailability() == 0 && request.GetRole() == 0 && len(add) == 0 && len(request.GetLabelsRemove()) == 0 && request.GetZone() == "" && len(request.GetAddressesAdd())+len(request.GetAddressesRemove()) == 0 {
				return warden.Hint(warden.Errorf(warden.CodeUsage, "", "nothing to change"), "give --availability, --role, --label-add, --label-rm, --zone, --address-add or --address-rm")
			}
			if len(request.GetAddressesAdd())+len(request.GetAddressesRemove()) > 0 {
				if err := d.needs(ctx, warden.AddressesVersion, "changing the addresses of a node"); err != nil {
					return err
				}
			}
			ref, err := d.self(ctx, args[0])
			if err != nil {
				return err
			}
			request.Reference, request.LabelsAdd = ref, add
			reply, err := d.control.UpdateNode(ctx, &request)
			if err != nil {
				return err
			}
			c.changed(reply)
			fmt.Fprintln(c.stdout, args[0])
			if request.GetZone() == "" {
				return nil
			}
			return wait.node(ctx, d, reply.GetId(), args[0], request.GetZone())
		}),
	}
	wait.add(c, cmd)
	cmd.Flags().Lookup("detach").Usage = "with --zone, return at once; this is the default without a terminal. --detach=false waits until the node has moved"
	flagOf(cmd.Flags(), &request.Availability, "availability", "active|pause|drain", "whether the node runs tasks", parseAvailability)
	flagOf(cmd.Flags(), &request.Role, "role", "worker|manager", "promote or demote the node", parseRole)
	cmd.Flags().Var(add, "label-add", "set a label (repeatable)")
	cmd.Flags().StringArrayVar(&request.LabelsRemove, "label-rm", nil, "remove the label `KEY` (repeatable)")
	cmd.Flags().StringVar(&request.Zone, "zone", "", "move the node to this `ZONE`")
	cmd.Flags().StringArrayVar(&request.AddressesAdd, "address-add", nil, "refuse tasks this IPv4 `ADDRESS` of the node's host, too (repeatable)")
	cmd.Flags().StringArrayVar(&request.AddressesRemove, "address-rm", nil, "forget an `ADDRESS` that was added (repeatable)")
	return cmd
}

func nodeRoleCommand(c *cli, role api.Role) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "promote NODE...",
		Short: "Promote workers to managers",
		Long: `Promote workers to managers. A new manager gets a new key; in a cluster with autolock its disk never holds an unsealed key. It votes once it
has caught up with the others.`,
		Example:           "  wardenctl node promote worker-1",
		Args:              takes(1, -1),
		ValidArgsFunction: names(c, api.Kind_KIND_NODE),
	}
	already, done := "Node %s is already a manager.", "Node %s promoted to a manager in the swarm."
	if role == api.Role_ROLE_WORKER {
		cmd.Use, cmd.Short, cmd.Example = "demote NODE...", "Demote managers to workers", "  wardenctl node demote manager-3"
		cmd.Long = `Demote managers to workers. The old certificate loses a manager's rights at once. The command is refused if the remaining managers would have
no majority.`
		already, done = "Node %s is already a worker.", "Manager %s demoted in the swarm."
	}
	cmd.RunE = c.with(func(ctx context.Context, d *daemon, args []string) error {
		return c.each(args, func(ref string) (string, error) {
			n, _, err := d.node(ctx, ref, false)
			if err != nil {
				return "", err
			}
			if n.GetDesiredRole() == role && n.GetRole() == role {
				return fmt.Sprintf(already, ref), nil
			}
			reply, err := d.control.UpdateNode(ctx, &api.UpdateNodeRequest{Reference: n.GetId(), Role: role})
			if err != nil {
				return "", err
			}
			c.changed(reply)
			return fmt.Sprintf(done, ref), nil
		})
	})
	return cmd
}
