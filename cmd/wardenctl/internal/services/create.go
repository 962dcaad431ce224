package services

import (
	"cmp"
	"context"
	"fmt"
	"strings"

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

func createCommand(c *cli.Run) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create [flags] IMAGE [COMMAND...]",
		Short: "Create a service",
		Long: `A service is a number of tasks that run one image in one zone. Tasks that end are replaced.

IMAGE is an image of a registry, or "host". "host" runs a program of the node itself, with the node's files read-only.

Flags come before IMAGE. Tasks find each --secret as a file in /run/secrets. Put no secret into --env or --label, whose values
"service inspect" shows.

The node replaces placeholders in --hostname, in the values of --env, and in a volume's name and a
mount's target:
  {{.Service.ID}} {{.Service.Name}} {{.Service.Labels}}
  {{index .Service.Labels "KEY"}}
  {{.Node.ID}} {{.Node.Hostname}}
  {{.Node.Platform.OS}} {{.Node.Platform.Architecture}}
  {{.Task.ID}} {{.Task.Name}} {{.Task.Slot}}
Other text in braces stays as it is. {{"{{"}} stands for two braces.

# Secrets and configs
Each task finds its secrets as files in ` + warden.SecretsDir + `, or at the path that target= names. A service follows its
secrets: "secret rotate" replaces its tasks, one at a time unless --update-parallelism says otherwise. NAME@3 pins version 3
instead. --config does the same for files that are no secret; they can be at any path. "service inspect" shows the values of --env
and --label: put no secret there.

# Checking and waiting
At a terminal the command waits until the tasks have run for ` + warden.UpdateMonitor.String() + ` and shows their progress. If no
node can run them, or they keep failing, it prints the reason and ends; the service remains. Ctrl-C stops only the waiting. In a
script the command returns the ID at once; with --detach=false it waits, too, until a minute passes without progress. Grace periods,
update delays and --update-monitor do not count. --timeout limits the whole wait.

# Network
With --publish 80:8080, every node of the zone answers on port 80, wherever the tasks run. Services that share a --network reach
each other by name. Without these flags, tasks of the image "host" use the network of their node, and reach every task there;
--network bridge prevents that. Tasks of other images reach only the outside world and published ports.

# Placement
A constraint compares node.id, node.hostname, node.role, node.ip, node.platform.os, node.platform.arch, node.labels.KEY or
engine.labels.KEY with a value, by == or !=. A node must match all constraints.` + mountHelp + roundsHelp + taskIdentityHelp,
		Example: `  wardenctl service create --name web --replicas 3 -p 80:8080 host python3 -m http.server 8080 --directory /usr/share/doc
  wardenctl service create --name app --zone pci --network backend --secret source=db-password,target=password,mode=0440 registry.example/app
  wardenctl service create --name backup --schedule "30 4 * * *" --time-zone Europe/Berlin host /usr/local/bin/backup
  wardenctl service create --name db-login --secret db-admin --makes db-password --seed db-seed --every 30d host /usr/local/bin/rotate
  wardenctl service create --name job --restart-condition on-failure --constraint node.labels.disk==ssd --reserve-memory 512m host /usr/bin/job`,
		Args:              func(cmd *cobra.Command, args []string) error { return createArgs(c, cmd, args) },
		ValidArgsFunction: opt.FileNames, // complete the path of a program
	}
	cmd.Flags().SetInterspersed(false) // what follows IMAGE belongs to the command
	u := newServiceChange(c, cmd, true)
	cmd.Flags().Lookup("yes").Usage = cli.YesAfterWarning
	dry := false
	cmd.Flags().BoolVar(&dry, "dry-run", false, "create nothing: say which nodes would take a task, as \"service explain\" does")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if err := u.check(cmd); err != nil {
			return err
		}
		if u.envAdd, err = tasks.Variables(&c.Console, "env", u.envFiles, u.envAdd); err != nil {
			return err
		}
		spec := emptyService()
		spec.Name, spec.Task.Image, spec.Task.Command = u.name, args[0], args[1:]
		u.apply(spec, nil, nil)
		u.connect(spec)
		if err := u.logs.apply(spec.Task); err != nil {
			return err
		}
		return c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			if spec.Name == "" {
				spec.Name = servicespec.ChooseName(spec.GetTask(), c.RequestID)
			}
			if u.zone == "" {
				if elsewhere := c.WarnOfDefaultZone(ctx, d, "service "+spec.Name); !dry {
					if err := c.ConfirmDefaultZone(ctx, elsewhere); err != nil {
						return err
					}
				}
			}
			spec, e, err := u.completeNew(c, ctx, d, spec)
			if err != nil {
				return err
			}
			request := &api.CreateServiceRequest{Spec: spec}
			step := &api.PlanStep{Of: &api.PlanStep_CreateService{CreateService: request}}
			if dry {
				if len(spec.Task.Mounts) > 0 || spec.Task.Exclusive {
					warnOfStep(c, ctx, d, step)
				}
				return explainPlacement(c, ctx, d, &cli.ListFlags{}, explainShown, &api.ExplainPlacementRequest{Spec: spec})
			}
			if e != nil {
				if signed, err := signing.Commit(ctx, c, d, e, step); !signed {
					return err
				}
			}
			reply, err := d.Control.CreateService(ctx, request)
			if err != nil {
				return err
			}
			c.Changed(reply)
			if u.name == "" && !u.wait.Quiet {
				fmt.Fprintf(c.Stderr, "wardenctl: the service is named %s\n", spec.GetName())
			}
			u.strangers(c, ctx, d, spec.GetName())
			c.Println(ui.Clean(reply.GetId()))
			return u.wait.Service(ctx, d, reply.GetId(), spec.GetName(), "created")
		})(cmd, args)
	}
	return cmd
}

// warnOfStep prints the warnings that the managers would give for a call. It ignores refusals,
// which explainPlacement reports.
func warnOfStep(c *cli.Run, ctx context.Context, d *cli.Daemon, step *api.PlanStep) {
	reply, _ := d.Control.CheckPlan(ctx, &api.CheckPlanRequest{Steps: []*api.PlanStep{step}})
	for _, v := range reply.GetVerdicts() {
		for _, f := range v.GetFindings() {
			if f.Code == "" {
				c.Warn("%s", f.Text)
			}
		}
	}
}

// completeNew returns the spec of a new service with its defaults. For a guarded zone, it also
// returns the change to sign.
func (u *serviceChange) completeNew(c *cli.Run, ctx context.Context, d *cli.Daemon,
	spec *api.ServiceSpec) (*api.ServiceSpec, *signing.Edit, error) {
	e, err := signing.EditIn(ctx, c, d, cmp.Or(spec.Task.Zone, warden.DefaultZone))
	if err = cmp.Or(err, secrets.CheckIntent(c, e)); err != nil {
		return nil, nil, err
	}
	if e != nil {
		if spec, err = u.completeOrder(c, ctx, d, spec, nil); err != nil {
			return nil, nil, err
		}
		return spec, e, e.CreateService(spec)
	}
	spec, err = u.complete(c, ctx, d, spec, servicespec.Options{Nodes: d})
	return spec, nil, err
}

// createArgs checks the arguments of "service create". As in Docker, a flag after the image becomes
// part of the task's command. createArgs refuses such a flag if it is clearly a mistake, and warns
// if it may be intended.
func createArgs(c *cli.Run, cmd *cobra.Command, args []string) error {
	flag, lateName := "", false
	if len(args) > 1 && isFlagOf(cmd, args[1]) {
		flag = args[1]
	}
	if !cmd.Flags().Changed("name") {
		for i, word := range args {
			if i > 0 && (word == "--name" || strings.HasPrefix(word, "--name=")) {
				flag, lateName = cmp.Or(flag, word), true
			}
		}
	}
	if flag == "" {
		return opt.Takes(1, -1)(cmd, args)
	}
	flag, _, _ = strings.Cut(flag, "=")
	const what = "%s comes after the image, so it is part of the command that the tasks run"
	if lateName || args[0] == warden.HostImage {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", what, flag),
			fmt.Sprintf("put flags before the image: `%s --name NAME … %s`", cmd.CommandPath(), args[0]))
	}
	c.Warn(what+"; to set the flag of `%s`, put it before the image", flag, cmd.CommandPath())
	return nil
}

// isFlagOf reports whether the word is a flag that the command knows.
func isFlagOf(cmd *cobra.Command, word string) bool {
	name, _, _ := strings.Cut(word, "=")
	if long, ok := strings.CutPrefix(name, "--"); ok {
		return cmd.Flags().Lookup(long) != nil
	}
	short, ok := strings.CutPrefix(name, "-")
	return ok && len(short) == 1 && cmd.Flags().ShorthandLookup(short) != nil
}
