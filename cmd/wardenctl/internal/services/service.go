// Package services has the commands "service" and "image". The flags of create and update fill one
// serviceChange, which is then applied to a spec.
package services

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/await"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/secrets"
	"warden/cmd/wardenctl/internal/signing"
	"warden/cmd/wardenctl/internal/stats"
	"warden/cmd/wardenctl/internal/tasks"
	"warden/cmd/wardenctl/internal/ui"
	"warden/cmd/wardenctl/internal/volumes"
	"warden/dockerview"
	"warden/internal/invisible"
	"warden/internal/typed"
)

func Command(c *cli.Run) *cobra.Command {
	return opt.Group("service", "Manage services",
		"  wardenctl service create --name web --replicas 3 nginx:1.30\n  wardenctl service ps web",
		createCommand(c), listCommand(c), tasksCommand(c), inspectCommand(c), updateCommand(c), rollbackCommand(c), rebalanceCommand(c),
		scaleCommand(c), volumes.AcceptEmptyCommand(c), explainCommand(c), removeCommand(c), tasks.LogsCommand(c), tasks.ServiceExecCommand(c),
		stats.ServiceCommand(c))
}

func listCommand(c *cli.Run) *cobra.Command {
	flags := cli.ListFlags{Kind: api.Kind_KIND_SERVICE}
	return flags.Ls(&cobra.Command{
		Short:   "List services",
		Example: "  wardenctl service ls\n  wardenctl service ls --zone pci --format 'table {{.Name}}\\t{{.Replicas}}'",
		RunE: flags.Browsing(c, func(ctx context.Context, d *cli.Daemon, r *api.BrowseRequest, _ []string) error {
			services, err := d.Browse(ctx, r)
			if err != nil {
				return err
			}
			return flags.Print(c, ServiceListing(services, &flags, time.Now()))
		}),
	})
}

// ServiceListing returns the table of services. If any listed service has outdated tasks, it adds
// columns for the progress of updates.
func ServiceListing(services *cli.Lines, flags *cli.ListFlags, now time.Time) ui.Listing {
	l := ui.Listing{
		Fields: []string{"ID", "Name", "Mode", "Replicas", "UpToDate", "Update", "Image", "Zone", "Ports", "Labels", "CreatedAt", "UpdatedAt"},
		Shown:  []string{"ID", "Name", "Mode", "Replicas", "Image", "Zone", "Ports"},
	}
	if services.Outdated {
		l.Shown = slices.Insert(l.Shown, 4, "UpToDate", "Update") // after the replicas
	}
	l.Rows = services.Rows(func(line *api.Line) ui.Row {
		s, r := line.GetObject().GetService(), line.GetRollout()
		spec, ports := s.GetSpec(), s.GetPorts()
		if len(ports) == 0 && !spec.GetRun().GetStopped() {
			ports = spec.GetPorts()
		}
		replicas := dockerview.ReplicasText(s, r)
		if next := secrets.RenewalText(line.GetRenewal(), now); next != "" && !line.GetRenewal().GetRunning() {
			replicas = "0/0 (next round: " + next + ")"
		}
		return ui.Row{
			"ID": flags.ID(s.GetId()), "Name": spec.GetName(), "Mode": dockerview.ModeText(spec), "Replicas": replicas,
			"UpToDate": fmt.Sprintf("%d/%d", r.GetUpdated(), r.GetTotal()), "Update": dockerview.UpdateState(s, r),
			"Image": flags.Image(spec.GetTask().GetImage()), "Zone": spec.GetTask().GetZone(), "Ports": dockerview.PortsText(ports),
			"Labels":    ui.LabelText(spec.GetLabels()),
			"CreatedAt": ui.Ago(s.GetMeta().GetCreatedNs(), now), "UpdatedAt": ui.Ago(s.GetMeta().GetUpdatedNs(), now),
		}
	})
	return l
}

func tasksCommand(c *cli.Run) *cobra.Command {
	flags := cli.ListFlags{Kind: api.Kind_KIND_TASK}
	cmd := &cobra.Command{
		Use:   "ps SERVICE...",
		Short: "List the tasks of services",
		Example: `  wardenctl service ps web
  wardenctl service ps --filter desired-state=running --format '{{.Name}} {{.Node}} {{.Error}}' web`,
		Args:              opt.Takes(1, -1),
		ValidArgsFunction: c.Names(api.Kind_KIND_SERVICE),
		RunE: flags.Browsing(c, func(ctx context.Context, d *cli.Daemon, r *api.BrowseRequest, args []string) error {
			if err := c.Each(args, func(ref string) (string, error) {
				s, err := d.Service(ctx, ref, flags.Local)
				r.Services = append(r.Services, s.GetId())
				SayPaused(ctx, c, d, s)
				if flags.Format == "" && !flags.Quiet {
					sayWithoutIPv6(ctx, c, d, s, flags.Local)
				}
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

// SayPaused warns if the service's last update is paused or was rolled back, or if its last round
// has failed.
func SayPaused(ctx context.Context, c *cli.Run, d *cli.Daemon, s *api.Service) {
	if st := s.GetUpdateStatus(); st.GetState().Paused() {
		c.Warn("the update of service %s is paused: %s", s.GetSpec().GetName(), st.GetMessage())
		c.Note("%s", await.PauseHint(ctx, d, s))
	} else if st.GetMessage() != "" {
		c.Warn("the last update of service %s failed and was rolled back: %s", s.GetSpec().GetName(), st.GetMessage())
	} else if r := s.GetRounds(); r.GetFailures() > 0 {
		c.Warn("the last round of job %s has failed: %s", s.GetSpec().GetName(), r.GetMessage())
	}
}

func inspectCommand(c *cli.Run) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "inspect SERVICE...",
		Short: "Show services as JSON or text",
		Example: `  wardenctl service inspect --pretty web
  wardenctl service inspect --format '{{.Spec.Mode.Replicated.Replicas}}' web`,
		Args:              opt.Takes(1, -1),
		ValidArgsFunction: c.Names(api.Kind_KIND_SERVICE),
		RunE: c.Reading(c.Inspecting(&format, func(ctx context.Context, d *cli.Daemon, ref string) (dockerview.Object, error) {
			s, err := d.Service(ctx, ref, false)
			if err != nil {
				return nil, err
			}
			r, err := d.Rollout(ctx, s.GetId())
			if err != nil {
				return nil, err
			}
			if format == ui.PrettyFormat && s.GetUpdateStatus().GetState().Paused() {
				SayPaused(ctx, c, d, s)
			}
			return dockerview.Service(s, r), nil
		}, ui.ServiceFacts...)),
	}
	ui.FormatFlag(cmd, &format)
	ui.PrettyFlag(cmd, &format, "show what matters most as text")
	return cmd
}

func scaleCommand(c *cli.Run) *cobra.Command {
	var wait await.Flags
	cmd := &cobra.Command{
		Use:   "scale SERVICE=REPLICAS...",
		Short: "Set the number of tasks of services",
		Long: `Set the number of tasks of services.

0 suspends a scheduled job. If a suspended job misses rounds, it runs once as soon as you scale it up.`,
		Example: "  wardenctl service scale web=5 worker=0",
		Args:    opt.Takes(1, -1),
		ValidArgsFunction: func(cmd *cobra.Command, given []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
			words, _ := c.Names(api.Kind_KIND_SERVICE)(cmd, given, begun)
			return opt.Keys(words)(cmd, given, begun)
		},
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			counts := make(map[string]uint64, len(args))
			refs := make([]string, len(args))
			for i, arg := range args {
				ref, number, _ := strings.Cut(invisible.TrimKey(arg), "=")
				n, err := typed.Count[uint64](number)
				if err != nil || ref == "" {
					return warden.Hint(warden.Errorf(warden.CodeUsage, "", "%q is not SERVICE=REPLICAS", arg), `write it as "web=5"`)
				}
				if _, ok := counts[ref]; ok {
					return warden.Errorf(warden.CodeUsage, "", "service %q is given twice", ref)
				}
				refs[i], counts[ref] = ref, n
			}
			var ids []string
			err := c.Each(refs, func(ref string) (string, error) {
				reply, err := d.Control.ScaleService(ctx, &api.ScaleServiceRequest{Reference: ref, Replicas: counts[ref]})
				if err != nil {
					return "", err
				}
				c.Changed(reply)
				ids = append(ids, reply.GetId())
				return fmt.Sprintf("%s scaled to %d", ref, counts[ref]), nil
			})
			if err != nil {
				return err
			}
			for i, id := range ids {
				if err := wait.Service(ctx, d, id, refs[i], "scaled"); err != nil {
					return err
				}
			}
			return nil
		}),
	}
	wait.AddForService(c, cmd)
	return cmd
}

func rollbackCommand(c *cli.Run) *cobra.Command {
	var order string
	var wait await.Flags
	cmd := &cobra.Command{
		Use:   "rollback SERVICE",
		Short: "Undo the last update of a service",
		Long: `Undo the last update of a service. It returns to its last working settings. The number of tasks stays. A secret or
config that an operator has rotated since is pinned to the version that the tasks had then; "service update --secret-add NAME"
lets the service follow it again. The command warns if a node that was removed as compromised had that version.

A renewal by a job or by --rotate-every does not count as an update: the service returns to its previous release, and keeps
following the secret. If the update that brought the renewed value is paused, the command pins the earlier value instead.

The --rollback flags of "service create" and "service update" say how tasks are replaced meanwhile.`,
		Example:           "  wardenctl service rollback web",
		Args:              opt.Takes(1, 1),
		ValidArgsFunction: c.FirstName(api.Kind_KIND_SERVICE, opt.NoFiles),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			return rollBack(c, ctx, d, args[0], order, &wait)
		}),
	}
	cmd.Flags().StringVar(&order, "order", "", "in a guarded zone, go back to the listed order with this `HASH`")
	c.SignFlags(cmd)
	wait.AddForService(c, cmd)
	return cmd
}

func rollBack(c *cli.Run, ctx context.Context, d *cli.Daemon, ref, order string, wait *await.Flags) error {
	e, s, err := editService(ctx, c, d, ref, order)
	if err != nil {
		return err
	}
	var reply *api.ChangeReply
	if e != nil {
		reply, err = rollBackOrder(ctx, c, d, e, ref, order, s)
	} else {
		reply, err = d.Control.RollBackService(ctx, &api.ReferenceRequest{Reference: ref})
	}
	if reply == nil {
		return err
	}
	c.Changed(reply)
	c.Println(ui.Clean(ref))
	return wait.Service(ctx, d, reply.GetId(), ref, "rolled back")
}

func removeCommand(c *cli.Run) *cobra.Command {
	return signing.Removal(c, api.Kind_KIND_SERVICE, api.ControlClient.RemoveService, &cobra.Command{
		Use:     "rm SERVICE...",
		Short:   "Remove services and stop their tasks",
		Example: "  wardenctl service rm web",
	})
}

func rebalanceCommand(c *cli.Run) *cobra.Command {
	var wait await.Flags
	cmd := &cobra.Command{
		Use:   "rebalance SERVICE",
		Short: "Move tasks of a service to nodes that should have them",
		Long: `Move tasks of a service to nodes that should have them: a node that is new or has come back gets what it would have
if all tasks were placed today. Each task moves once at most, and one that is well placed stays.

The --update flags of "service create" and "service update" say how many tasks move at a time, and whether the new task starts
first.`,
		Example:           "  wardenctl service rebalance web",
		Args:              opt.Takes(1, 1),
		ValidArgsFunction: c.FirstName(api.Kind_KIND_SERVICE, opt.NoFiles),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			reply, err := d.Control.RebalanceService(ctx, &api.ReferenceRequest{Reference: args[0]})
			if err != nil {
				return err
			}
			c.Changed(reply)
			c.Println(ui.Clean(args[0]))
			return wait.Service(ctx, d, reply.GetId(), args[0], "rebalanced")
		}),
	}
	wait.AddForService(c, cmd)
	return cmd
}
