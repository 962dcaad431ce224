package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/dockerview"
)

func serviceCommand(c *cli) *cobra.Command {
	return group("service", "Manage services", "  wardenctl service create --name web --replicas 3 host python3 -m http.server\n  wardenctl service ps web",
		serviceCreateCommand(c), serviceListCommand(c), serviceTasksCommand(c), serviceInspectCommand(c), serviceUpdateCommand(c), serviceRollbackCommand(c), serviceRebalanceCommand(c), serviceScaleCommand(c),
		serviceAcceptEmptyCommand(c),
		serviceExplainCommand(c), serviceRemoveCommand(c), serviceLogsCommand(c), serviceExecCommand(c))
}

func serviceListCommand(c *cli) *cobra.Command {
	var flags listFlags
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List services",
		Example: "  wardenctl service ls\n  wardenctl service ls --filter zone=pci --format 'table {{.Name}}\\t{{.Replicas}}'",
		Args:    takes(0, 0),
		RunE: c.reading(func(ctx context.Context, d *daemon, _ []string) error {
			r, err := flags.request(api.Kind_KIND_SERVICE)
			if err != nil {
				return err
			}
			services, err := d.browse(ctx, r)
			if err != nil {
				return err
			}
			return flags.print(c, serviceListing(services, &flags, time.Now()))
		}),
	}
	flags.add(cmd, api.FilterKeys(api.Kind_KIND_SERVICE)...)
	return cmd
}

// serviceListing returns the table of services. If any listed service has outdated tasks, it adds
// columns for the progress of updates.
func serviceListing(services *lines, flags *listFlags, now time.Time) listing {
	l := listing{
		fields: []string{"ID", "Name", "Mode", "Replicas", "UpToDate", "Update", "Image", "Zone", "Ports", "Labels", "CreatedAt", "UpdatedAt"},
		shown:  []string{"ID", "Name", "Mode", "Replicas", "Image", "Zone", "Ports"},
	}
	if services.outdated {
		l.shown = slices.Insert(l.shown, 4, "UpToDate", "Update") // after the replicas
	}
	l.rows = services.rows(func(line *api.Line) row {
		s, r := line.GetObject().GetService(), line.GetRollout()
		spec, ports := s.GetSpec(), s.GetPorts()
		if len(ports) == 0 && !spec.GetRun().GetStopped() {
			ports = spec.GetPorts()
		}
		return row{
			"ID": flags.id(s.GetId()), "Name": spec.GetName(), "Mode": dockerview.ModeText(spec), "Replicas": dockerview.ReplicasText(s, r),
			"UpToDate": fmt.Sprintf("%d/%d", r.GetUpdated(), r.GetTotal()), "Update": dockerview.UpdateState(s, r),
			"Image": flags.image(spec.GetTask().GetImage()), "Zone": spec.GetTask().GetZone(), "Ports": dockerview.PortsText(ports), "Labels": labelText(spec.GetLabels()),
			"CreatedAt": ago(s.GetMeta().GetCreatedNs(), now), "UpdatedAt": ago(s.GetMeta().GetUpdatedNs(), now),
		}
	})
	return l
}

func serviceTasksCommand(c *cli) *cobra.Command {
	var flags listFlags
	cmd := &cobra.Command{
		Use:               "ps SERVICE...",
		Short:             "List the tasks of services",
		Example:           "  wardenctl service ps web\n  wardenctl service ps --filter desired-state=running --format '{{.Name}} {{.Node}} {{.Error}}' web",
		Args:              takes(1, -1),
		ValidArgsFunction: names(c, api.Kind_KIND_SERVICE),
		RunE: c.reading(func(ctx context.Context, d *daemon, args []string) error {
			r, err := flags.request(api.Kind_KIND_TASK)
			if err != nil {
				return err
			}
			if err := c.each(args, func(ref string) (string, error) {
				s, err := d.service(ctx, ref, flags.local)
				r.Services = append(r.Services, s.GetId())
				sayPaused(c, s)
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

// sayPaused warns if the service's last update is paused or was rolled back.
func sayPaused(c *cli, s *api.Service) {
	if st := s.GetUpdateStatus(); st.GetState().Paused() {
		c.warn("the update of service %s is paused: %s; continue it with `wardenctl service update %s`", s.GetSpec().GetName(), st.GetMessage(), s.GetSpec().GetName())
	} else if st.GetMessage() != "" {
		c.warn("the last update of service %s failed and was rolled back: %s", s.GetSpec().GetName(), st.GetMessage())
	}
}

func serviceInspectCommand(c *cli) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:               "inspect SERVICE...",
		Short:             "Show services as JSON or text",
		Example:           "  wardenctl service inspect --pretty web\n  wardenctl service inspect --format '{{.Spec.Mode.Replicated.Replicas}}' web",
		Args:              takes(1, -1),
		ValidArgsFunction: names(c, api.Kind_KIND_SERVICE),
		RunE: c.reading(inspecting(c, &format, func(ctx context.Context, d *daemon, ref string) (dockerview.Object, error) {
			s, err := d.service(ctx, ref, false)
			if err != nil {
				return nil, err
			}
			r, err := d.rollout(ctx, s.GetId())
			if err != nil {
				return nil, err
			}
			return dockerview.Service(s, r), nil
		}, serviceFacts...)),
	}
	formatFlag(cmd, &format)
	prettyFlag(cmd, &format, "show what matters most as text")
	return cmd
}

func serviceScaleCommand(c *cli) *cobra.Command {
	var wait awaiting
	cmd := &cobra.Command{
		Use:     "scale SERVICE=REPLICAS...",
		Short:   "Set the number of tasks of services",
		Example: "  wardenctl service scale web=5 worker=0",
		Args:    takes(1, -1),
		ValidArgsFunction: func(cmd *cobra.Command, given []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
			words, _ := names(c, api.Kind_KIND_SERVICE)(cmd, given, begun)
			return keys(words)(cmd, given, begun)
		},
		RunE: c.with(func(ctx context.Context, d *daemon, args []string) error {
			counts := make(map[string]uint64, len(args))
			refs := make([]string, len(args))
			for i, arg := range args {
				ref, number, _ := strings.Cut(arg, "=")
				n, err := strconv.ParseUint(number, 10, 64)
				if err != nil || ref == "" {
					return warden.Hint(warden.Errorf(warden.CodeUsage, "", "%q is not SERVICE=REPLICAS", arg), `write it as "web=5"`)
				}
				if _, ok := counts[ref]; ok {
					return warden.Errorf(warden.CodeUsage, "", "service %q is given twice", ref)
				}
				refs[i], counts[ref] = ref, n
			}
			var ids []string
			err := c.each(refs, func(ref string) (string, error) {
				reply, err := d.control.ScaleService(ctx, &api.ScaleServiceRequest{Reference: ref, Replicas: counts[ref]})
				if err != nil {
					return "", err
				}
				c.changed(reply)
				ids = append(ids, reply.GetId())
				return fmt.Sprintf("%s scaled to %d", ref, counts[ref]), nil
			})
			if err != nil {
				return err
			}
			for i, id := range ids {
				if err := wait.service(ctx, d, id, refs[i], "scaled"); err != nil {
					return err
				}
			}
			return nil
		}),
	}
	wait.addForService(c, cmd)
	return cmd
}

func serviceRollbackCommand(c *cli) *cobra.Command {
	var order string
	var wait awaiting
	cmd := &cobra.Command{
		Use:   "rollback SERVICE",
		Short: "Undo the last update of a service",
		Long: `Undo the last update of a service: its spec is again what worked before. The number of tasks stays. A secret or config that was rotated since is pinned to the
version that the tasks had then; "service update --secret-add NAME" lets the service follow it again.
The command warns if a node that was removed as compromised had that version.

The --rollback flags of "service create" and "service update" say how tasks are replaced meanwhile.`,
		Example:           "  wardenctl service rollback web",
		Args:              takes(1, 1),
		ValidArgsFunction: name(c, api.Kind_KIND_SERVICE, noFiles),
		RunE: c.with(func(ctx context.Context, d *daemon, args []string) error {
			return rollBack(c, ctx, d, args[0], order, &wait)
		}),
	}
	cmd.Flags().StringVar(&order, "order", "", "in a guarded zone, go back to the listed order with this `HASH`")
	c.signFlags(cmd)
	wait.addForService(c, cmd)
	return cmd
}

func rollBack(c *cli, ctx context.Context, d *daemon, ref, order string, wait *awaiting) error {
	if err := d.needs(ctx, warden.ContainersVersion, "the rollback of services"); err != nil {
		return err
	}
	e, s, err := c.editService(ctx, d, ref, order)
	if err != nil {
		return err
	}
	var reply *api.ChangeReply
	if e != nil {
		reply, err = c.rollBackOrder(ctx, d, e, ref, order, s)
	} else {
		reply, err = d.control.RollBackService(ctx, &api.ReferenceRequest{Reference: ref})
	}
	if reply == nil {
		return err
	}
	c.changed(reply)
	fmt.Fprintln(c.stdout, clean(ref))
	return wait.service(ctx, d, reply.GetId(), ref, "rolled back")
}

func serviceRemoveCommand(c *cli) *cobra.Command {
	return signedRemoval(c, api.Kind_KIND_SERVICE, api.ControlClient.RemoveService, &cobra.Command{
		Use:               "rm SERVICE...",
		Aliases:           []string{"remove"},
		Short:             "Remove services and stop their tasks",
		Example:           "  wardenctl service rm web",
		Args:              takes(1, -1),
		ValidArgsFunction: names(c, api.Kind_KIND_SERVICE),
	})
}
