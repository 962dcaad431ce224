package nodes

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/secrets"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/shellword"
)

// allSecrets returns the records of the secrets and logins that the caller may see.
func allSecrets(c *cli.Run, cmd *cobra.Command) ([]*api.Secret, error) {
	var secrets []*api.Secret
	err := c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
		for line, err := range d.EachLine(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_SECRET}) {
			if err != nil {
				return err
			}
			secrets = append(secrets, line.GetObject().GetSecret())
		}
		return nil
	})(cmd, nil)
	return secrets, err
}

// mayRotateUnasked refuses --rotate without a terminal if no secret is generated or made by a job,
// because the command could then replace nothing.
func mayRotateUnasked(c *cli.Run, cmd *cobra.Command) error {
	secrets, err := allSecrets(c, cmd)
	if err != nil || slices.ContainsFunc(secrets, func(s *api.Secret) bool { return s.GetRecipe() != nil }) {
		return err
	}
	if makers, err := allMakers(c, cmd); err != nil || len(makers) > 0 {
		return err
	}
	return warden.Hint(warden.Errorf(warden.CodeUsage, "", "--rotate needs a terminal to ask for the new values; nothing was done"),
		"run the command at a terminal; or add --generate, which replaces supplied values with random ones that no outside system accepts")
}

// rotateSeen rotates each secret whose current value an evicted node had, and reports the services
// that still use an old value. It continues after a failure, and names the command that completes
// each failed step.
func rotateSeen(r *report, generate bool) error {
	if err := r.listSecrets(); err != nil {
		return leftToDo(err,
			"the nodes were removed, but no secret has a new value yet: "+
				"run `wardenctl secret rotate NAME FILE` for each secret listed above, with --generate in place of FILE for a generated secret. "+
				"Change a registry's password there, and store it with `wardenctl registry login`")
	}
	seen, forSigners := withoutGuarded(r.seen)
	if len(seen) == 0 {
		return ui.Join(forSigners...)
	}
	// A signer is not asked for values, so the managers get only random ones: see newValue.
	r.c.Unguarded = true
	r.Println("\nNew values:")
	// The rounds and the generated secrets come first, so that no prompt delays them.
	plain, jobs, logins := withoutMade(seen, r.makers)
	awaitRounds := requestRounds(r, jobs)
	renewed, failed := regenerate(r, plain)
	for _, s := range plain {
		generated := s.Secret.GetRecipe() != nil
		if generated && s.Current() {
			continue
		}
		name, login := s.Secret.GetName(), s.Secret.GetLogin()
		if login != nil && !s.Current() { // the old password is destroyed, so it cannot be compared
			r.Printf("  %s: the node had an earlier password for this registry; if it is still valid, change it at the registry\n",
				ui.Clean(login.GetRegistry()))
			continue
		}
		if s.Earlier && !generated {
			failed = append(failed, warden.Hint(warden.Errorf(warden.CodeDenied, "",
				"the node had a secret %s that was removed since, and the present one may have the same value", name),
				fmt.Sprintf("if it has, run `wardenctl secret rotate %s FILE`", name)))
			continue
		}
		if !s.Current() {
			r.Printf("  %s: not needed, the node did not have the current version %d\n", ui.Clean(name), s.Secret.GetCurrentVersion())
			continue
		}
		if login != nil {
			failed = append(failed, warden.Hint(warden.Errorf(warden.CodeDenied, "", "the node had the password of user %s for registry %s",
				login.GetUser(), login.GetRegistry()),
				"change it at the registry, then run `"+s.Secret.RenewCommand()+"`"))
			continue
		}
		value, random, err := newValue(r, s.Secret, generate)
		if random && s.Secret.GetTemplateDriver() != "" {
			failed = append(failed,
				warden.Hint(warden.Errorf(warden.CodeDenied, "", "secret %s is a template, which a random value would destroy", name),
					fmt.Sprintf("if the text around its placeholders is confidential, run `wardenctl secret rotate %s FILE`", name)))
			continue
		}
		if err == nil {
			err = rotateOne(r, &api.RotateSecretRequest{Reference: name, Data: value, KnowsMakers: true})
			clear(value)
		}
		if err != nil {
			failed = append(failed, leftToDo(err,
				fmt.Sprintf("secret %s still has the value that the node had: run `wardenctl secret rotate %s FILE`", name, name)))
			continue
		}
		if random {
			r.randomised = append(r.randomised, name)
		}
	}
	failed = slices.Concat(failed, awaitRounds(), logins)
	if len(renewed) > 0 {
		r.Printf("Generated again, and not shown: %s.\n", ui.Clean(strings.Join(renewed, ", ")))
		r.Println("The other side, such as a database, must learn each new value. Until then, it accepts the value that the node had.")
	}
	if len(r.randomised) > 0 {
		r.Println("Random values are not shown: only tasks need them.")
		r.Warn("these secrets had supplied values, and no outside system accepts their random ones: %s. "+
			"If such a system has issued a value, get a new one there, and run `wardenctl secret rotate NAME FILE`", strings.Join(r.randomised, ", "))
	}
	return ui.Join(append(slices.Concat(failed, forSigners), stillPinned(r.c, r.cmd, seen))...)
}

// withoutGuarded returns the secrets outside guarded zones, and an error for each other secret. The
// evicted node has the zone key, so a new value is safe only after that key was replaced.
func withoutGuarded(seen []*clusterhealth.SeenSecret) (rest []*clusterhealth.SeenSecret, left ui.Several) {
	for _, s := range seen {
		if !s.Secret.GetGuarded() {
			rest = append(rest, s)
			continue
		}
		name, zone := s.Secret.GetName(), strings.Join(s.Secret.GetZones(), ",")
		left = append(left, warden.Hint(warden.Errorf(warden.CodeDenied, "",
			"secret %s keeps its value, because the node also had the key of the guarded zone %s", name, zone),
			fmt.Sprintf("replace that key with `wardenctl zone rotate-key FILE`, "+
				"and then run `wardenctl secret rotate` for every secret of zone %s", zone)))
	}
	return rest, left
}

// regenerate has the leader replace each generated secret whose current value an evicted node had.
// It returns the names of the replaced secrets, and the errors of the others.
func regenerate(r *report, seen []*clusterhealth.SeenSecret) (renewed []string, failed ui.Several) {
	for _, s := range seen {
		if s.Secret.GetRecipe() == nil || !s.Current() {
			continue
		}
		name := s.Secret.GetName()
		if err := rotateOne(r, &api.RotateSecretRequest{Reference: name, Generate: &api.SecretRecipe{}, KnowsMakers: true}); err != nil {
			failed = append(failed, leftToDo(err,
				fmt.Sprintf("secret %s still has the value that the node had: run `wardenctl secret rotate %s --generate`", name, name)))
			continue
		}
		renewed = append(renewed, name)
	}
	return renewed, failed
}

// rotateOne stores a new value, and reports it. Errors: CodeDenied if that value is a stolen one
// too; those of the call.
func rotateOne(r *report, request *api.RotateSecretRequest) error {
	return r.c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
		reply, err := d.Control.RotateSecret(ctx, request)
		if err != nil {
			return err
		}
		r.Printf("  %s: %s\n", ui.Clean(request.Reference), secrets.Rotated(reply))
		secrets.WarnOfPins(r.Console, reply)
		for _, warning := range reply.GetWarnings() {
			if strings.Contains(warning, clusterhealth.ListedAgain) {
				r.c.Warn("%s", warning) // below the question, also at a terminal
				return warden.Errorf(warden.CodeDenied, "", "the new value of secret %s is a stolen one", request.Reference)
			}
		}
		r.replaced = append(r.replaced, request.Reference)
		return nil
	})(r.cmd, nil)
}

// stillPinned names the services that pin a version that an evicted node had. A rotation does not
// reach these services.
func stillPinned(c *cli.Run, cmd *cobra.Command, seen []*clusterhealth.SeenSecret) error {
	byID := make(map[string]*clusterhealth.SeenSecret, len(seen))
	for _, x := range seen {
		byID[x.Secret.GetId()] = x
	}
	return c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
		var pinned ui.Several
		for line, err := range d.EachLine(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_SERVICE}) {
			if err != nil {
				pinned = append(pinned,
					leftToDo(err, "services that pin an old version of these secrets still use it: see `wardenctl secret inspect NAME`"))
				break
			}
			spec := line.GetObject().GetService().GetSpec()
			for _, r := range spec.GetTask().GetSecrets() {
				if x := byID[r.GetSecretId()]; x == nil || r.GetVersion() == 0 || !x.Had(r.GetVersion()) {
					continue
				}
				pinned = append(pinned, warden.Hint(
					warden.Errorf(warden.CodeInUse, "", "service %s pins %s@%d, which the node had", spec.GetName(), r.GetSecretName(),
						r.GetVersion()),
					fmt.Sprintf("let it follow the new value with `wardenctl service update --secret-rm %s@%d --secret-add %s %s`",
						r.GetSecretName(), r.GetVersion(), shellword.Quote(secrets.Following(r, spec.GetTask())), spec.GetName())))
			}
		}
		return ui.Join(pinned...)
	})(cmd, nil)
}

// leftToDo appends a step for the operator to an error's hint.
func leftToDo(err error, what string) error {
	if hint := warden.HintOf(err); hint != "" {
		what = hint + "; " + what
	}
	return warden.Hint(err, what)
}
