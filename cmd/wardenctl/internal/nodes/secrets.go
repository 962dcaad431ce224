package nodes

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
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
func rotateSeen(c *cli.Run, cmd *cobra.Command, evicted []*api.RemoveNodeReply, generate bool) error {
	secrets, err := allSecrets(c, cmd)
	var makers []*api.Service
	if err == nil {
		makers, err = allMakers(c, cmd)
	}
	if err != nil {
		return leftToDo(err,
			"the nodes were removed, but no secret has a new value yet: "+
				"run `wardenctl secret rotate NAME FILE` for each secret listed above, with --generate in place of FILE for a generated secret. "+
				"Change a registry's password there, and store it with `wardenctl registry login`")
	}
	seen := clusterhealth.SeenBy(evicted, secrets)
	seen, forSigners := withoutGuarded(seen)
	if len(seen) == 0 {
		return ui.Join(forSigners...)
	}
	// A signer is not asked for values, so the managers get only random ones: see newValue.
	c.Unguarded = true
	c.Println("\nNew values:")
	// The rounds and the generated secrets come first, so that no prompt delays them.
	plain, jobs, logins := withoutMade(seen, makers)
	awaitRounds := requestRounds(c, cmd, jobs)
	renewed, failed := regenerate(c, cmd, plain)
	var randomised []string
	for _, s := range plain {
		generated := s.Secret.GetRecipe() != nil
		if generated && s.Current() {
			continue
		}
		name, login := s.Secret.GetName(), s.Secret.GetLogin()
		if login != nil && !s.Current() { // the old password is destroyed, so it cannot be compared
			c.Printf("  %s: the node had an earlier password for this registry; if it is still valid, change it at the registry\n",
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
			c.Printf("  %s: not needed, the node did not have the current version %d\n", ui.Clean(name), s.Secret.GetCurrentVersion())
			continue
		}
		if login != nil {
			failed = append(failed, warden.Hint(warden.Errorf(warden.CodeDenied, "", "the node had the password of user %s for registry %s",
				login.GetUser(), login.GetRegistry()),
				"change it at the registry, then run `"+s.Secret.RenewCommand()+"`"))
			continue
		}
		value, random, err := newValue(cmd.Context(), c, name, generate)
		if random && s.Secret.GetTemplateDriver() != "" {
			failed = append(failed,
				warden.Hint(warden.Errorf(warden.CodeDenied, "", "secret %s is a template, which a random value would destroy", name),
					fmt.Sprintf("if the text around its placeholders is confidential, run `wardenctl secret rotate %s FILE`", name)))
			continue
		}
		if err == nil {
			err = rotateOne(c, cmd, &api.RotateSecretRequest{Reference: name, Data: value, KnowsMakers: true})
			clear(value)
		}
		if err != nil {
			failed = append(failed, leftToDo(err,
				fmt.Sprintf("secret %s still has the value that the node had: run `wardenctl secret rotate %s FILE`", name, name)))
			continue
		}
		if random {
			randomised = append(randomised, name)
		}
	}
	failed = slices.Concat(failed, awaitRounds(), logins)
	if len(renewed) > 0 {
		c.Printf("Generated again, and not shown: %s.\n", ui.Clean(strings.Join(renewed, ", ")))
		c.Println("The other side, such as a database, must learn each new value. Until then, it accepts the value that the node had.")
	}
	if len(randomised) > 0 {
		c.Println("Random values are not shown: only tasks need them.")
		c.Warn("these secrets had supplied values, and no outside system accepts their random ones: %s. "+
			"If such a system has issued a value, get a new one there, and run `wardenctl secret rotate NAME FILE`", strings.Join(randomised, ", "))
	}
	return ui.Join(append(slices.Concat(failed, forSigners), stillPinned(c, cmd, seen))...)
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
func regenerate(c *cli.Run, cmd *cobra.Command, seen []*clusterhealth.SeenSecret) (renewed []string, failed ui.Several) {
	for _, s := range seen {
		if s.Secret.GetRecipe() == nil || !s.Current() {
			continue
		}
		name := s.Secret.GetName()
		if err := rotateOne(c, cmd, &api.RotateSecretRequest{Reference: name, Generate: &api.SecretRecipe{}, KnowsMakers: true}); err != nil {
			failed = append(failed, leftToDo(err,
				fmt.Sprintf("secret %s still has the value that the node had: run `wardenctl secret rotate %s --generate`", name, name)))
			continue
		}
		renewed = append(renewed, name)
	}
	return renewed, failed
}

// newValue prompts for a value at the terminal. It generates a random value if generate is set or
// the answer is empty.
func newValue(ctx context.Context, c *cli.Run, name string, generate bool) (value []byte, random bool, err error) {
	if !generate {
		// The managers chose the name, and could make it look like that of a guarded secret.
		if folder, err := c.Guarded(); folder != nil || err != nil {
			return nil, false, warden.Errorf(warden.CodeDenied, "",
				"with a folder of guarded zones, this command does not ask for the value of secret %s", name)
		}
		t := c.Terminal()
		if t == nil {
			return nil, false,
				warden.Errorf(warden.CodeDenied, "", "secret %s is not generated, and there is no terminal to ask for its new value", name)
		}
		for {
			value, err = t.Ask(ctx, "new value of secret "+name+" (leave empty for a random one)", warden.SecretBytesMax)
			if code := warden.CodeOf(err); code != warden.CodeInvalid && code != warden.CodeTooLarge {
				break
			}
			if e, ok := errors.AsType[*warden.Error](err); ok && e.Err != nil {
				err = e.Err // the prompt already names the secret
			}
			c.Warn("secret %s: %v; try again", name, err)
		}
		if err != nil || len(value) > 0 {
			return value, false, err
		}
	}
	raw := make([]byte, 32)
	defer clear(raw)
	rand.Read(raw) // never fails
	return base64.RawURLEncoding.AppendEncode(nil, raw), true, nil
}

func rotateOne(c *cli.Run, cmd *cobra.Command, r *api.RotateSecretRequest) error {
	return c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
		reply, err := d.Control.RotateSecret(ctx, r)
		if err == nil {
			c.Printf("  %s: %s\n", ui.Clean(r.Reference), secrets.Rotated(reply))
		}
		return err
	})(cmd, nil)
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
						r.GetSecretName(), r.GetVersion(), secrets.Following(r, spec.GetTask()), spec.GetName())))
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
