package services

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/secrets"
	"warden/cmd/wardenctl/internal/signing"
	"warden/cmd/wardenctl/internal/tasks"
	"warden/cmd/wardenctl/internal/ui"
	"warden/servicespec"
)

// updateTries is the maximum number of attempts of an update that conflicts with concurrent
// changes.
const updateTries = 5

func updateCommand(c *cli.Run) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "update [flags] SERVICE [-- COMMAND...]",
		Short: "Change a service",
		Long: `Change a service. Settings that you do not name stay as they are. Removals are made before additions. An addition
replaces the entry with the same key; for a secret or config the key is its target file: "--secret-add db@4" pins version 4,
"--secret-add db" follows the current version again.

0 removes a reservation, a limit or a delay.

By default, tasks are replaced one at a time, and the update pauses if a new task fails. "service logs" then shows what the task has
printed, and "service rollback" goes back. Any "service update" continues the update, even one without flags.

# Updates
Tasks are replaced if the image, command, environment, container labels, zone, secrets, configs, networks, identity, log limits,
resources, --exclusive or its lease change, or with --force. Tasks are replaced one at a time: the new task must run before the next
old one stops. --update-parallelism and --update-delay change that. A new constraint replaces only tasks on nodes that do not match
it. Changes of replicas, labels, ports, restart settings, the grace period and the update settings replace no task. "service ls" and
"service inspect" show the progress.

The first new tasks must run for ` + warden.UpdateMonitor.String() + ` (--update-monitor) before others follow. If a new task
ends or fails sooner, or takes no connections within
` + warden.UpdateDeadline.String() + `, the update is paused: no more tasks are replaced, and a task that starts during the
pause runs the last version that worked. With --update-failure-action rollback, all tasks go back to that version. The same applies
after a secret or config is rotated. "service ls", "service ps" and "status" show a paused update. "service logs" shows what
the failed task has printed, and "service rollback" goes back. Any "service update" continues the update, even one without flags.`,
		Example: `  wardenctl service update --env-add MODE=fast --secret-add db-password@4 web
  wardenctl service update --update-parallelism 2 --update-delay 30s web -- python3 -m http.server 8080 --directory /usr/share/doc
  wardenctl service update --force web
  wardenctl service update web`,
		Args:              updateArgs,
		ValidArgsFunction: c.FirstName(api.Kind_KIND_SERVICE, opt.Files),
	}
	u := newServiceChange(c, cmd, false)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 1 {
			u.command = args[1:]
		}
		if err := u.check(cmd); err != nil {
			return err
		}
		if u.rollBack {
			if !u.nothing {
				return warden.Hint(warden.Errorf(warden.CodeUsage, "", "--rollback cannot be combined with a change"),
					"roll back first, and make the change with a second command")
			}
			return c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
				return rollBack(c, ctx, d, args[0], u.order, &u.wait)
			})(cmd, args)
		}
		var err error
		if u.envAdd, err = tasks.Variables(&c.Console, "env-add", u.envFiles, u.envAdd); err != nil {
			return err
		}
		return c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			return updateService(c, ctx, d, args[0], u)
		})(cmd, args)
	}
	return cmd
}

// updateArgs accepts one service, and a command only after "--", so that a mistyped flag cannot
// become part of the command.
func updateArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 || len(args) > 1 && cmd.ArgsLenAtDash() != 1 {
		return opt.Usage(cmd, `%q takes one service, and a command after "--"`, cmd.CommandPath())
	}
	return nil
}

// files returns the secrets or configs that the references mean, by the reference as it was typed.
func files(ctx context.Context, d *cli.Daemon, k secrets.FileKind, references []string) (map[string]*api.Secret, error) {
	all := map[string]*api.Secret{}
	for _, s := range references {
		r, err := secrets.ParseReference(s)
		if err != nil {
			return nil, err
		}
		found, err := cli.One(ctx, d, k.Kind, false, k.Get, r.GetSecretName())
		if err != nil {
			return nil, err
		}
		all[r.GetSecretName()] = found
	}
	return all, nil
}

// updateService changes a listed order if the change needs a signature, and otherwise the managers'
// record. Scaling and continuing a paused update need no signature.
func updateService(c *cli.Run, ctx context.Context, d *cli.Daemon, ref string, u *serviceChange) error {
	if u.signs {
		e, s, err := editService(ctx, c, d, ref, u.order)
		if err != nil {
			return err
		}
		if e != nil {
			return updateOrder(c, ctx, d, e, ref, s, u)
		}
	} else if err := signing.RefusePropose(c); err != nil {
		return err
	}
	return updateRecord(c, ctx, d, ref, u)
}

// updateRecord reads the service and applies the change. It retries after a conflict.
func updateRecord(c *cli.Run, ctx context.Context, d *cli.Daemon, ref string, u *serviceChange) error {
	secretRecords, err := files(ctx, d, secrets.Secrets, u.secretAdd)
	if err != nil {
		return err
	}
	configRecords, err := files(ctx, d, secrets.Configs, u.configAdd)
	if err != nil {
		return err
	}
	for try := 1; ; try++ {
		s, err := d.Service(ctx, ref, false)
		if err != nil {
			return err
		}
		if u.nothing && !s.GetUpdateStatus().GetState().Paused() {
			return warden.Hint(warden.Errorf(warden.CodeUsage, "", "nothing to change, and no paused update to continue"),
				"name a change such as --image, --env-add or --replicas, or use --force to replace all tasks")
		}
		spec := api.Clone(s.GetSpec())
		u.network.has = s.GetPorts()
		missing := append(u.apply(spec, secretRecords, configRecords), u.connect(spec)...)
		if err := cmp.Or(u.logs.apply(spec.Task), checkConnected(spec)); err != nil {
			return err
		}
		if spec, err = u.complete(c, ctx, d, spec, servicespec.Options{Current: s.GetSpec(), Nodes: d}); err != nil {
			return err
		}
		reply, err := d.Control.UpdateService(ctx,
			&api.UpdateServiceRequest{Reference: s.GetId(), Version: s.GetMeta().GetVersion(), Spec: spec})
		if cli.Code(err) == warden.CodeConflict && try < updateTries {
			continue
		}
		if err != nil {
			return err
		}
		// A host that shuts down asks no manager, so each task keeps the period of its start.
		had, want := s.GetSpec().GetTask(), spec.GetTask()
		if want.GetStopGraceNs() > had.GetStopGraceNs() && !api.Changed(want, had) {
			c.Warn("when a host shuts down, the running tasks of %s still get their old grace period; "+
				"`wardenctl service update --force %[1]s` replaces them",
				spec.GetName())
		}
		return u.updated(c, ctx, d, ref, s, missing, reply)
	}
}

// updated reports an update and waits for the tasks. s is the record from before the update.
func (u *serviceChange) updated(c *cli.Run, ctx context.Context, d *cli.Daemon, ref string, s *api.Service, missing []string,
	reply *api.ChangeReply) error {
	for _, m := range missing {
		c.Warn("service %s has no %s", s.GetSpec().GetName(), m)
	}
	if had := s.GetSpec().GetTask().GetNetwork(); len(u.network.ports) > 0 && had.GetMode() == api.NetworkMode_NETWORK_MODE_HOST {
		c.Warn("service %s publishes ports, so its tasks leave the host network and get their own network namespace", s.GetSpec().GetName())
	}
	c.Changed(reply)
	u.strangers(c, ctx, d, s.GetSpec().GetName())
	if reply.GetVersion() == s.GetMeta().GetVersion() {
		c.Printf("%s: nothing changed\n", ui.Clean(ref))
	} else {
		c.Println(ui.Clean(ref))
	}
	return u.wait.Service(ctx, d, s.GetId(), s.GetSpec().GetName(), "updated")
}
