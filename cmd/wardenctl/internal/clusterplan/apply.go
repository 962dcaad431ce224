package clusterplan

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/clusterfile"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/clients/specrule"
	"warden/internal/namelist"
	"warden/policy"
)

// namesShown bounds the objects that one message names.
const namesShown = 10

// apply is one run of the command.
type apply struct {
	c                    *cli.Run
	dryRun, check, prune bool
	warned               map[string]bool
}

// ApplyCommand returns "swarm apply".
func ApplyCommand(c *cli.Run) *cobra.Command {
	a := &apply{c: c, warned: map[string]bool{}}
	cmd := &cobra.Command{
		Use:   "apply [flags] FILE|-",
		Short: "Give the cluster the settings, zones, issuers and operators of a file",
		Long: `Give the cluster the settings, zones, issuers and operators of a file. "wardenctl swarm export" writes such a file.

The command first prints a plan: + creates, ~ changes, - removes, and ! marks a difference that an apply leaves. The managers try
all steps before anything changes. If a change widens access or removes an object, the command asks you, or needs --yes.

A missing key means the default, and a list is the whole list. Objects that the file lacks are removed only with --prune. An operator
who stays needs no new invitation. An apply leaves grants that end by themselves, and never removes the last admin. For the signed
rules of a guarded zone, and for settings that are only compared, the plan names the command to run.

You can repeat an apply that was interrupted. An auditor can use --dry-run and --check. --timeout applies to each step.`,
		Example: `  wardenctl swarm apply --dry-run cluster.yml
  wardenctl swarm apply cluster.yml
  wardenctl swarm apply --check cluster.yml`,
		Args: opt.Takes(1, 1), ValidArgsFunction: opt.FileNames,
		RunE: c.Reading(a.run),
	}
	cmd.Flags().BoolVar(&a.dryRun, "dry-run", false, "print the plan, and change nothing")
	cmd.Flags().BoolVar(&a.check, "check", false, "print the plan, change nothing, and fail if the cluster and the file differ")
	cmd.Flags().BoolVar(&a.prune, "prune", false, "remove the zones, issuers and operators that the file lacks")
	c.YesFlag(cmd, "do not ask before widening access or removing objects")
	return cmd
}

func (a *apply) run(ctx context.Context, d *cli.Daemon, args []string) error {
	p, err := a.plan(ctx, d, args[0])
	if err != nil {
		return err
	}
	text, err := cli.Compute(ctx, a.c, "writing the plan", func(context.Context) (string, error) { return p.String(), nil })
	if err != nil {
		return err
	}
	if err := a.c.Printf("%s", text); err != nil {
		return err
	}
	switch {
	case a.check && p.Differs():
		return warden.Hint(warden.Errorf(warden.CodeConflict, "", "the cluster differs from %s", p.file.Name),
			"correct the file, or let an admin apply it; `wardenctl swarm export` shows what the cluster has")
	case len(p.Steps) == 0:
		return a.c.Println("Nothing to apply.", p.outcome())
	}
	if err := a.try(ctx, d, p); err != nil {
		return err
	}
	if a.dryRun {
		return a.c.Println("This was a dry run, so nothing has changed.")
	}
	if err := a.confirm(ctx, p, args[0] == "-"); err != nil {
		return err
	}
	if err := a.stillHolds(ctx, d, p); err != nil {
		return err
	}
	return a.send(ctx, d, p)
}

func (a *apply) plan(ctx context.Context, d *cli.Daemon, path string) (*Plan, error) {
	file, err := cli.Compute(ctx, a.c, "reading the file", func(ctx context.Context) (*clusterfile.File, error) {
		return clusterfile.Read(ctx, path, a.c.Stdin)
	})
	if err != nil {
		return nil, err
	}
	cluster, err := clusterfile.Fetch(ctx, d)
	if err != nil {
		return nil, err
	}
	caller, err := d.Control.WhoAmI(ctx, &api.WhoAmIRequest{})
	if err != nil {
		return nil, err
	}
	p, err := a.compare(ctx, cluster, file, caller)
	if err != nil || !slices.ContainsFunc(p.entries, (*entry).changesRules) {
		return p, err
	}
	var services []*api.Service
	for line, err := range d.EachLine(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_SERVICE, Whole: true}) {
		if err != nil {
			return nil, err
		}
		services = append(services, line.GetObject().GetService())
	}
	p.NameStopped(services)
	return p, nil
}

func (a *apply) compare(ctx context.Context, cluster *clusterfile.Setup, file *clusterfile.File, caller *api.WhoAmIReply) (*Plan, error) {
	return cli.Compute(ctx, a.c, "comparing the file with the cluster", func(context.Context) (*Plan, error) {
		return New(cluster, file, Options{Prune: a.prune, Caller: caller, Now: time.Now()})
	})
}

// try lets the managers make all steps on a copy of their state.
func (a *apply) try(ctx context.Context, d *cli.Daemon, p *Plan) error {
	admin := policy.Holds(p.options.Caller.Grants, policy.Administer, "")
	if a.dryRun && !admin {
		a.c.Note("the managers have not tried the steps, because that needs the role admin. " +
			"They may still refuse one, such as the removal of a zone in use")
		return nil
	}
	request := &api.CheckPlanRequest{}
	for _, s := range p.Steps {
		request.Steps = append(request.Steps, s.Call)
	}
	// A caller who is no admin asks too, so that the audit log has the attempt.
	reply, err := d.Control.CheckPlan(ctx, request)
	switch {
	case !admin:
		return warden.Hint(warden.Errorf(warden.CodeDenied, "", "nothing has changed, because only an admin can apply the file"),
			"an auditor can use --dry-run or --check")
	case cli.Code(err) == warden.CodeTooLarge:
		return warden.Hint(warden.Wrap("the plan is too large for the managers to try", d.Explain(ctx, err)), clusterfile.SplitHint)
	case err != nil:
		return err
	case len(reply.Verdicts) != len(p.Steps):
		return warden.Errorf(warden.CodeInternal, "checking the plan",
			"the manager has judged %d of %d steps", len(reply.Verdicts), len(p.Steps))
	}
	var refusals []error
	lacks := false // A new zone or issuer was refused, so the operators who refer to it fail too.
	for i, verdict := range reply.Verdicts {
		s := p.Steps[i]
		var refusal error = warden.Errorf(warden.CodeInvalid, "", "the managers refuse the change")
		for _, f := range verdict.Findings {
			if f.Code == "" {
				a.warn(s, f.Text)
			} else {
				refusal = warden.Hint(warden.Errorf(warden.Code(f.Code), "", "%s", f.Text), f.Hint)
			}
		}
		follows := lacks && s.object.section == clusterfile.OperatorsKey && warden.CodeOf(refusal) == warden.CodeNotFound
		if verdict.Effect == api.StepEffect_STEP_EFFECT_REFUSED && !follows {
			refusals = append(refusals, p.failure(s, refusal))
			lacks = lacks || s.Call.GetCreateZone() != nil || s.Call.GetAddIssuer() != nil
		}
	}
	if len(refusals) > 0 {
		a.c.Note("nothing has changed, because the managers would refuse %s", namelist.Plural(len(refusals), "step", "steps"))
	}
	return ui.Join(refusals[:min(len(refusals), namesShown)]...)
}

// warn prints each warning once, although both the trial and the real call give it. The plan
// already names the services that cannot start.
func (a *apply) warn(s Step, warnings ...string) {
	for _, text := range warnings {
		if full := fmt.Sprintf("%s: %s", s.object, text); !a.warned[full] && !strings.HasPrefix(text, specrule.Stopped) {
			a.warned[full] = true
			a.c.Warn("%s", full)
		}
	}
}

// failure gives the error of a step the object's line, and its name in place of its ID.
func (p *Plan) failure(s Step, err error) error {
	text := err.Error()
	if in, ok := s.basis.(stored); ok && in.GetId() != "" && s.object != theSettings {
		text = strings.ReplaceAll(text, in.GetId(), s.object.name)
	}
	if !strings.Contains(text, s.object.String()) {
		text = s.object.String() + ": " + text
	}
	return warden.Hint(warden.Errorf(warden.CodeOf(err), p.file.Place(s.object.path()...), "%s", text), warden.HintOf(err))
}

// confirm asks before a plan widens access or removes an object. piped says that the file has used
// up standard input.
func (a *apply) confirm(ctx context.Context, p *Plan, piped bool) error {
	var risks []string
	if p.Widenings() > 0 {
		risks = append(risks, "widens access")
	}
	if n := p.count(removes); n > 0 {
		risks = append(risks, "removes "+namelist.Plural(n, "object", "objects"))
	}
	if len(risks) == 0 || a.c.Signing.Yes {
		return nil
	}
	in, risk := a.c.Stdin, strings.Join(risks, " and ")
	if piped {
		keyboard, done := a.c.Keyboard()
		defer done()
		in = keyboard
	}
	if ui.TerminalOf(in) == nil {
		return warden.Wrap("the plan "+risk, a.c.NeedsAnswer())
	}
	return a.c.ConfirmOn(ctx, in, "The plan "+risk+". Apply it?")
}

// stillHolds compares the whole cluster again, because the trial and the question take time, and a
// step's version protects only its own record.
func (a *apply) stillHolds(ctx context.Context, d *cli.Daemon, p *Plan) error {
	cluster, err := clusterfile.Fetch(ctx, d)
	if err != nil {
		return err
	}
	if changed := p.old.changedIn(stateOf(cluster)); len(changed) > 0 {
		return warden.Wrap("nothing was applied", errChanged(namelist.Some(changed, namesShown)))
	}
	// The admin who stays may have lost a key.
	_, err = a.compare(ctx, cluster, p.file, p.options.Caller)
	return err
}

func (a *apply) send(ctx context.Context, d *cli.Daemon, p *Plan) error {
	var silent []string
	for i, s := range p.Steps {
		reply, err := s.Send(ctx, d)
		if err != nil {
			a.c.Note("the apply has stopped after %d of %d steps. Changed: %s. Not finished: %s. You can repeat the command",
				i, len(p.Steps), objectsOf(p.Steps[:i]), objectsOf(p.Steps[i:]))
			return p.failure(s, d.Explain(ctx, err))
		}
		a.warn(s, reply.Warnings...)
		further := without(reply.SilentManagers, silent)
		a.c.Silent(further)
		silent = append(silent, further...)
	}
	return a.c.Println("Applied.", p.outcome())
}

func objectsOf(steps []Step) string {
	if len(steps) == 0 {
		return "nothing"
	}
	objects := map[string]bool{}
	for _, s := range steps {
		objects[s.object.String()] = true
	}
	return namelist.Some(names(objects), namesShown)
}

// outcome says whether the cluster and the file agree after all steps.
func (p *Plan) outcome() string {
	if n := p.count(leaves); n > 0 {
		return namelist.Plural(n, "difference remains", "differences remain") + "; see the lines with ! above."
	}
	return "The cluster and the file agree."
}
