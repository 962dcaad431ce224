package stacks

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/await"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/services"
	"warden/cmd/wardenctl/internal/signing"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/namelist"
	"warden/stack"
)

// stackRollback holds the flags of "stack rollback".
type stackRollback struct {
	c    *cli.Run
	cmd  *cobra.Command
	wait await.Flags
	dry  bool
}

func rollbackCommand(c *cli.Run) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rollback STACK",
		Short: "Take back the last deploy of a stack",
		Long: `Take back the services that the last deploy of a stack has updated. Each returns to its last working settings, as with
"service rollback". The other services stay as they are. A deploy that has changed nothing does not count. If the deploy has changed
a secret or config, the services are pinned to its earlier version until the next deploy.

A rollback undoes no migration, and runs no job again. It removes no new service, and brings back no pruned one. If somebody has
changed one of the deploy's services since, the command changes nothing, and says what to do instead.

The command is safe to repeat: a second rollback does not undo the first. The next deploy applies the files again, so
correct them first.

At a terminal, or with --detach=false, the command waits, and fails unless the services come up.`,
		Example:           "  wardenctl stack rollback shop\n  wardenctl stack rollback --dry-run shop",
		Args:              takesStacks(1),
		ValidArgsFunction: stackNames(c, 1),
	}
	u := &stackRollback{c: c, cmd: cmd}
	cmd.RunE = c.With(func(ctx context.Context, d *cli.Daemon, args []string) error { return u.run(ctx, d, args[0]) })
	cmd.Flags().BoolVar(&u.dry, "dry-run", false, "show which services would go back, but change nothing")
	c.SignFlags(cmd)
	u.wait.AddForService(c, cmd)
	return cmd
}

func (u *stackRollback) run(ctx context.Context, d *cli.Daemon, name string) error {
	c, op := u.c, "rolling back stack "+name
	d.Run = warden.NewID() // A repeated command has another plan; see stackDeploy.plan.
	plan, err := planRollback(ctx, d, name, op)
	if err != nil {
		return err
	}
	zone, err := stackZone(ctx, c, d, name)
	if err != nil {
		return err
	}
	if err := obstacle(plan, op, zone != ""); err != nil {
		return err
	}
	for _, stays := range staying {
		if all := plan.Fates[stays.fate]; len(all) > 0 {
			c.Note("not rolled back: %s (%s)", namelist.Some(namesOf(all), 20), stays.why)
		}
	}
	back := plan.Fates[stack.GoesBack]
	if len(back) == 0 {
		c.Printf("%s: nothing changed\n", ui.Clean(name))
	}
	c.Note("a rollback undoes no migration: the data stays as it is")
	if u.dry {
		for _, s := range back {
			c.Println(ui.Clean("would roll back service " + s.Spec.Name + imageChange(s)))
		}
		return nil
	}
	if signed, err := signRollback(ctx, c, d, name, zone, back); !signed {
		return err
	}
	made := 0
	failed := plan.Apply(ctx, func(ch *stack.Change) {
		made++
		s := back[slices.IndexFunc(back, func(s *api.Service) bool { return s.Id == ch.ID })]
		c.Println(ui.Clean("rolled back service " + ch.Name + imageChange(s)))
		for _, w := range ch.Warnings {
			c.Warn("service %s: %s", ch.Name, w)
		}
	})
	if len(failed) > 0 {
		return stopped(d, u.cmd, failed, op, fmt.Sprintf("%d of %d services were rolled back", made, len(back)))
	}
	// The highest index keeps the watch from reporting these rollbacks as failed updates.
	return awaitStack(ctx, &u.wait, d, name, stack.NewWatch(plan.Changes(), math.MaxUint64), rolledBack)
}

const deployEarlier = "deploy the files of the earlier release"

func planRollback(ctx context.Context, d *cli.Daemon, name, op string) (*stack.Rollback, error) {
	all, err := stack.Services(ctx, d.Control, name)
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, cli.NoObject("stack", name)
	}
	plan, err := stack.NewRollback(ctx, d.Control, all)
	if warden.CodeOf(err) == warden.CodeNotFound {
		err = warden.Hint(warden.Wrap(op, err), deployEarlier+", or take back single services with `wardenctl service rollback`")
	}
	return plan, err
}

// staying says why a rollback leaves services as they are.
var staying = []struct {
	fate stack.Fate
	why  string
}{
	{stack.IsBack, "already rolled back"},
	{stack.RunsOnce, "an earlier version of a job would do its work again"},
	{stack.IsNew, "created by the last deploy; `wardenctl service rm` deletes a service and its logs"},
	{stack.NeverWorked, "no earlier version is known to have worked"},
	{stack.SameTasks, "the deploy changed no setting of the tasks; to undo its other changes, " + deployEarlier},
	{stack.ChangedLater, "not part of the last deploy, but changed since"},
}

// obstacle returns an error if the rollback would leave a mix of two releases, or if there is no
// earlier release. Pure.
func obstacle(plan *stack.Rollback, op string, guarded bool) error {
	changed := plan.Fates[stack.Overtaken]
	if guarded { // A deploy through a proposal leaves no marks, so it looks like a change by hand.
		changed = slices.Concat(changed, plan.Fates[stack.ChangedLater])
	}
	stranded := slices.Concat(plan.Fates[stack.IsNew], plan.Fates[stack.NeverWorked])
	refuse := func(code warden.Code, why string, all []*api.Service, hint string) error {
		return warden.Hint(warden.Errorf(code, op, why+nothingChanged, namelist.Some(namesOf(all), 5)), hint)
	}
	switch renewing := plan.Fates[stack.Renewing]; {
	case len(changed) > 0:
		hint := deployEarlier
		if others := plan.Fates[stack.GoesBack]; len(others) > 0 {
			hint += "; to take back only the other services, run `wardenctl service rollback " +
				strings.Join(namesOf(others), "` and `wardenctl service rollback ") + "`"
		}
		return refuse(warden.CodeConflict, "an update or a rotation has changed %s since the last deploy", changed, hint)
	case len(renewing) > 0:
		return refuse(warden.CodeInUse, "tasks of %s have failed with a renewed secret", renewing,
			"first return to the value that worked, with `wardenctl service rollback "+renewing[0].Spec.Name+"`")
	case len(stranded) > 0 && len(plan.Changes()) == 0:
		return refuse(warden.CodeNotFound, "no earlier version of %s is known to have worked", stranded,
			"correct the files, and deploy them")
	}
	return nil
}

func namesOf(all []*api.Service) (names []string) {
	for _, s := range all {
		names = append(names, s.Spec.Name)
	}
	return names
}

// imageChange names the image to which a service returns, or returns "" if the image stays.
func imageChange(s *api.Service) string {
	earlier := s.Previous.GetSpec().GetTask().GetImage()
	if earlier == "" || earlier == s.Spec.Task.Image {
		return ""
	}
	if name, _, _ := strings.Cut(earlier, "@"); !strings.HasPrefix(s.Spec.Task.Image, name+"@") {
		earlier = name // The digest matters only if the tag has moved.
	}
	return " to image " + earlier
}

// signRollback signs one entry for all services. zone is the stack's guarded zone, or "" if nothing
// needs a signature. It reports whether the caller should go on to roll the services back.
func signRollback(ctx context.Context, c *cli.Run, d *cli.Daemon, name, zone string, back []*api.Service) (bool, error) {
	if len(back) == 0 {
		return true, nil
	}
	if zone == "" {
		err := signing.PrepareUnsigned(ctx, c, d, name)
		return err == nil, err
	}
	e, err := signing.EditIn(ctx, c, d, zone)
	if err != nil {
		return false, err
	}
	for _, s := range back {
		if err := services.DraftRollback(e, name, s); err != nil {
			return false, err
		}
	}
	return signing.Commit(ctx, c, d, e)
}
