package stacks

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/await"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/secrets"
	"warden/cmd/wardenctl/internal/services"
	"warden/cmd/wardenctl/internal/signing"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerspec"
	"warden/internal/clients/workerzones"
	"warden/internal/namelist"
	"warden/policy"
	"warden/stack"
	"warden/stack/compose"
	"warden/taskspec"
)

// stackDeploy holds the flags of "stack deploy".
type stackDeploy struct {
	c         *cli.Run
	cmd       *cobra.Command
	files     stackFiles
	opt       stack.Options
	wait      await.Flags
	dry       bool
	withLogin bool
	edit      *signing.Edit // nil unless the stack is in a guarded zone
	index     uint64        // the plan's raft index
}

func deployCommand(c *cli.Run) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "deploy -c FILE [flags] STACK",
		Aliases: []string{"up"},
		Short:   "Create or update a stack",
		Long: `Create or update the networks, secrets, configs and services of stack files. The files are those of "docker stack
deploy", and either command can update a stack that the other has deployed.

The whole stack is checked before anything changes, and all problems are reported with their file and line. Only what differs is
changed. A secret or config whose file has changed gets a new version. If a deploy is interrupted, run it again.

A service is in the zone that its file names, or else in that of --zone. New networks, secrets and configs get the zones of the
services that use them. If another team has created the stack, the files or --zone must name that zone. A stack in a guarded zone
is in no other zone, and one signature covers all its changes.

At a terminal, or with --detach=false, the command waits, and fails unless all services come up.

# Checking and waiting
At a terminal the command waits for all services and shows their progress. The exit code is 0 only if all of them came up. Ctrl-C
then stops only the waiting. In a script the command returns at once. With --detach=false it waits there, too, and gives up after
a minute without progress. --timeout limits the whole command.

A deploy that waits keeps the order of depends_on. If a dependency fails, such as a migration, the deploy stops, and the services
that depend on it keep their old release. A running job counts as progress.

A new job that makes secrets is created once the services in its networks are up. A service that needs a first value from that job
is created after the job's first round. The command waits for both, even with --detach.`,
		Example: `  wardenctl stack deploy -c stack.yml shop
  wardenctl stack deploy -c stack.yml -c production.yml --env-file production.env --prune --detach=false shop
  wardenctl stack deploy -c stack.yml --zone pci --dry-run shop`,
		Args:              takesStacks(1),
		ValidArgsFunction: stackNames(c, 1),
	}
	u := &stackDeploy{c: c, cmd: cmd}
	u.files.add(c, cmd)
	u.wait.AddForService(c, cmd)
	c.SignFlags(cmd)
	c.UnguardedFlag(cmd)
	flags := cmd.Flags()
	flags.Lookup("yes").Usage = cli.YesAfterWarning
	flags.BoolVar(&u.opt.Prune, "prune", false, "remove the stack's services that the files do not name")
	flags.StringVar(&u.opt.Zone, "zone", "", "`ZONE` of new services whose file names none (default: your only zone, or else default)")
	flags.BoolVar(&u.dry, "dry-run", false, "check the stack and show what would change, but change nothing")
	flags.BoolVar(&u.withLogin, "with-registry-auth", false,
		"warn if the cluster has no login for the registry of an image; nodes always use the logins of \"registry login\"")
	opt.Var(flags, &u.opt.Resolve, "resolve-image", "always|changed|never",
		"when to ask the registry for the digest of an image (default always)", func(s string) (stack.Resolve, error) {
			if r := stack.Resolve(s); slices.Contains([]stack.Resolve{stack.ResolveAlways, stack.ResolveChanged, stack.ResolveNever}, r) {
				return r, nil
			}
			return "", errors.New("want always, changed or never")
		})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		s, problems, err := u.files.load(c, cmd, args[0])
		if err != nil {
			return err
		}
		planned := false
		if s != nil {
			err = c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
				plan, err := u.plan(ctx, d, s, problems)
				if planned = err == nil; !planned {
					return err
				}
				return u.deploy(ctx, d, s, plan)
			})(cmd, args)
		}
		if !planned { // The problems of the files are worth knowing without a cluster.
			err = ui.Join(err, checkAlone(c, cmd, s, problems, "deploying stack "+args[0], nothingChanged))
		}
		return err
	}
	return cmd
}

const nothingChanged = "; nothing was changed"

func (u *stackDeploy) plan(ctx context.Context, d *cli.Daemon, s *compose.Stack, problems []compose.Problem) (*stack.Plan, error) {
	// A deploy is safe to repeat because it is planned anew. The second plan has other steps than
	// the first, so it must not meet the results that are stored under the same --request-id.
	d.Run = warden.NewID()
	opt := u.opt
	opt.Nodes, opt.OwnZone = d, func(ctx context.Context) (string, error) { return d.OwnZone(ctx, policy.Deploy) }
	u.awaitMakers(d, s.Name, &opt)
	if u.wait.Waits() {
		opt.AwaitDependencies = func(ctx context.Context, all []stack.Dependency) error {
			return u.awaitDependencies(ctx, d, s.Name, all)
		}
	}
	var err error
	if u.edit, err = editStack(ctx, u.c, d, s, opt.Zone); err != nil {
		return nil, err
	}
	if u.edit != nil {
		opt.Guarded = u.edit.Edit
	} else if opt.Resolve != stack.ResolveNever && !u.wait.Quiet {
		defer u.c.NoteAfter(2*services.ResolveSoon,
			"waiting for the managers, who ask registries for the digests of images; --resolve-image=never skips this")()
	}
	return cli.Compute(ctx, u.c, "planning stack "+s.Name, func(ctx context.Context) (*stack.Plan, error) {
		return stack.NewPlan(ctx, d.Control, s, problems, opt)
	})
}

// doubtsAbout returns the sentences that begin the question before a deploy, or "" if there is
// nothing to ask about.
func doubtsAbout(plan *stack.Plan) (doubts string) {
	if slices.ContainsFunc(plan.Problems, func(p stack.Problem) bool { return p.Confirm }) {
		doubts += "A value is empty, or has lost a part. "
	}
	if plan.UndoesRotation() {
		doubts += "The files undo the rotation of a secret. "
	}
	return doubts
}

func (u *stackDeploy) deploy(ctx context.Context, d *cli.Daemon, s *compose.Stack, plan *stack.Plan) error {
	c, op := u.c, "deploying stack "+s.Name
	var elsewhere *workerzones.Zones
	// The wrong zone may be the cause of the problems.
	if u.opt.Zone == "" && landsInDefault(s, plan) {
		elsewhere = c.WarnOfDefaultZone(ctx, d, "stack "+s.Name)
	}
	if err := reportProblems(c, u.cmd, plan.Problems, op, nothingChanged); err != nil {
		return err
	}
	if !u.dry {
		if err := c.ConfirmDefaultZone(ctx, elsewhere); err != nil {
			return err
		}
	}
	if doubts := doubtsAbout(plan); !u.dry && doubts != "" {
		resume := c.Signing.Deadline.Pause()
		err := c.Confirm(ctx, doubts+"Deploy anyway?")
		if resume(); err != nil {
			return err
		}
	}
	if zones := plan.Zones(); len(zones) == 1 {
		c.Note("the services of stack %s go to zone %s", s.Name, zones[0])
	} else if len(zones) > 1 {
		c.Note("the services of stack %s go to the zones %s", s.Name, strings.Join(zones, ", "))
	}
	if err := u.checkLogins(ctx, d, s, plan); err != nil {
		return err
	}
	u.sayUnordered(plan)
	if u.edit != nil && !u.dry {
		for _, ch := range plan.Changes() {
			if ch.Action == stack.Update && slices.ContainsFunc(ch.Fields, func(f stack.Field) bool { return f.Name == "replicas" }) {
				services.WarnUnscaled(c, u.edit, ch.Name)
			}
		}
		if signed, err := signing.SignEdit(ctx, c, d, u.edit); !signed {
			return err
		}
	}
	changes := slices.DeleteFunc(plan.Changes(), func(ch *stack.Change) bool { return ch.Action == stack.Keep })
	if len(changes) == 0 {
		c.Printf("%s: nothing changed\n", ui.Clean(s.Name))
	}
	if u.dry {
		for _, ch := range changes {
			for _, dependency := range ch.WaitsFor {
				c.Println(ui.Clean("would wait until " + dependency.String()))
			}
			c.Println(ui.Clean(changeLine(ch, true)))
			for _, f := range ch.Fields {
				c.Println(ui.Clean("  " + f.Name + ": " + f.Text))
			}
		}
		return nil
	}
	made, applying := 0, ctx
	u.index = plan.Index
	if plan.Waits() {
		applying = await.ForRounds(ctx, c, u.cmd, d).Ctx
	}
	if failed := plan.Apply(applying, func(ch *stack.Change) { made++; printChange(c, ch) }); len(failed) > 0 {
		if held := plan.Held(); len(held) > 0 {
			c.Warn("until the next deploy, these services stay at the old versions of their secrets and configs: %s", namelist.Some(held, 5))
		}
		return stopped(d, u.cmd, failed, op, fmt.Sprintf("%d of %d changes were made", made, len(changes)))
	}
	return awaitStack(ctx, &u.wait, d, s.Name, stack.NewWatch(plan.Changes(), plan.Index), deployed)
}

// landsInDefault reports whether the plan creates a service in the default zone although its file
// does not name that zone.
func landsInDefault(s *compose.Stack, plan *stack.Plan) bool {
	unnamed := map[string]bool{}
	for _, v := range s.Services {
		unnamed[v.Spec.Name] = v.Spec.Labels[dockerspec.ZoneLabel] == ""
	}
	return slices.ContainsFunc(plan.Changes(), func(ch *stack.Change) bool {
		return ch.Kind == api.Kind_KIND_SERVICE && ch.Action == stack.Create && unnamed[ch.Name] && slices.Contains(ch.Zones, warden.DefaultZone)
	})
}

// checkLogins warns of registries without a login. Unlike in "service create", this is no error,
// because most stacks have public images beside their private ones.
func (u *stackDeploy) checkLogins(ctx context.Context, d *cli.Daemon, s *compose.Stack, plan *stack.Plan) error {
	if !u.withLogin {
		return nil
	}
	logins, err := secrets.Logins(ctx, d, false)
	if err != nil {
		return err
	}
	zones := map[string]string{} // by the name of the service
	for _, ch := range plan.Changes() {
		if ch.Kind == api.Kind_KIND_SERVICE && len(ch.Zones) == 1 {
			zones[ch.Name] = ch.Zones[0]
		}
	}
	warned := map[[2]string]bool{}
	for _, v := range s.Services {
		registry, zone := taskspec.Registry(v.Spec.TaskTemplate.ContainerSpec.Image), zones[v.Spec.Name]
		if at := [2]string{registry, zone}; registry != "" && api.LoginOfZone(logins[registry], zone) == nil && !warned[at] {
			warned[at] = true
			secrets.WarnOfNoLogin(u.c, registry, zone)
		}
	}
	return nil
}

// stopped returns the error of a command that has made only some of its changes. Calls that failed
// for the same reason are reported once.
func stopped(d *cli.Daemon, cmd *cobra.Command, failed []error, op, progress string) error {
	const again = "run the command again to make the other changes"
	if cmd.Context().Err() != nil {
		return cli.Ongoing(warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "interrupted; at least %s", progress), again))
	}
	if slices.ContainsFunc(failed, cli.Lost) {
		progress = "at least " + progress
	}
	var all []error
	seen := map[string]bool{}
	for _, err := range failed {
		if wait, ok := errors.AsType[waitError](err); ok {
			all = append(all, wait...)
		} else if err = d.Explain(cmd.Context(), err); !seen[err.Error()] {
			if api.Transient(err) {
				// This drops the hint; the last error has one.
				err = warden.Errorf(warden.CodeOf(err), "", "%s", err.Error())
			}
			seen[err.Error()], all = true, append(all, err)
		}
	}
	return ui.Join(append(all, warden.Hint(warden.Errorf(warden.CodeOf(all[0]), op, "%s", progress), "once the cause is gone, "+again))...)
}

func printChange(c *cli.Run, ch *stack.Change) {
	c.Println(ui.Clean(changeLine(ch, false)))
	for _, w := range ch.Warnings {
		c.Warn("%s %s: %s", ch.Noun(), ch.Name, w)
	}
}

// changeLine says what was done to an object, or with dry, what would be done. Pure.
func changeLine(ch *stack.Change, dry bool) string {
	verb, are := string(ch.Action)+"d", "are"
	if dry {
		verb, are = "would "+string(ch.Action), "would be"
	}
	line := verb + " " + ch.Noun() + " " + ch.Name
	switch {
	case ch.Action == stack.Create && len(ch.Zones) == 1:
		line += " in zone " + ch.Zones[0]
	case ch.Action == stack.Create:
		line += " in zones " + strings.Join(ch.Zones, ", ")
	case ch.ReplacesTasks:
		line += "; its tasks " + are + " replaced"
	}
	return line
}

func removeCommand(c *cli.Run) *cobra.Command {
	var wait await.Flags
	cmd := &cobra.Command{
		Use:     "rm STACK...",
		Aliases: []string{"remove", "down"},
		Short:   "Remove stacks",
		Long: `Remove the services of stacks, and then their secrets, configs and networks. Volumes and external objects stay. If a service
with a volume uses a secret that Warden or a job has made, the data may need that value. The command then warns, and asks at a terminal.

At a terminal, or with --detach=false, the command waits until the tasks have stopped. A stack that does not exist causes only a warning.`,
		Example:           "  wardenctl stack rm shop\n  wardenctl stack rm --detach=false shop blog",
		Args:              takesStacks(-1),
		ValidArgsFunction: stackNames(c, -1),
	}
	cmd.RunE = c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
		if len(args) > 1 && signing.Proposes(c) {
			return opt.Usage(cmd, "a proposal can remove only one stack")
		}
		var services []string
		err := c.Each(args, func(name string) (string, error) {
			if err := askAboutPasswords(ctx, c, d, name); err != nil {
				return "", err
			}
			removed := 0
			failed := deleteStack(ctx, c, d, name, func(ch *stack.Change) {
				if removed++; ch.Kind == api.Kind_KIND_SERVICE && ch.ID != "" {
					services = append(services, ch.ID)
				}
				printChange(c, ch)
			})
			switch {
			// An interruption or an outage fails all calls alike, and stopped reports that once.
			case removed == 0 && (len(failed) == 1 || len(failed) > 1 && ctx.Err() == nil && !cli.Lost(failed[0])):
				return "", ui.Join(failed...)
			case len(failed) > 0:
				return "", stopped(d, cmd, failed, "removing stack "+name, namelist.Plural(removed, "object was", "objects were")+" removed")
			case removed == 0 && !signing.Proposes(c):
				c.Warn("there is no stack %s", name)
			}
			return "", nil
		})
		if many, ok := err.(ui.Several); ok {
			err = ui.Join(many...)
		}
		if err != nil || signing.Proposes(c) {
			return err
		}
		return awaitGone(ctx, &wait, d, args, services)
	})
	c.SignFlags(cmd)
	wait.AddForService(c, cmd)
	cmd.Flags().Lookup("yes").Usage = "do not ask before destroying secrets, or before signing in a guarded zone"
	cmd.Flags().Lookup("detach").Usage = "return at once; this is the default without a terminal. --detach=false waits until all tasks have stopped"
	return cmd
}
