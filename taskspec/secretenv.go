package taskspec

import (
	"slices"
	"strings"

	"warden"
	"warden/internal/lazy"
	"warden/internal/placing/zonehint"
)

// secretEnvName matches the name of a variable that gets a secret. Such a name needs no quotes in a
// shell, or in the value of --secret.
var secretEnvName = lazy.Regexp(`^[A-Za-z0-9_.:-]{1,255}$`)

// CheckSecretEnv refuses the secrets of a spec that cannot become environment variables. Errors:
// CodeInvalid.
//
// Check includes this check only for managers. Managers before warden.SecretEnvVersion store
// File.Env unchecked, and such a spec must not make a node refuse its whole assignment.
func CheckSecretEnv(s Spec) error {
	for _, f := range s.Configs {
		if f.Env != "" {
			return warden.Hint(invalid("config %q has env=, which only a secret can have", warden.Clip(f.Secret)),
				"set a value that is not secret with --env")
		}
	}
	for i, f := range s.Files {
		secret := warden.Clip(f.Secret)
		switch {
		case f.Env == "":
		case !secretEnvName().MatchString(f.Env):
			// The error does not quote the name, because it may be NAME=VALUE.
			return warden.Hint(invalid("env= of secret %q is not the name of an environment variable", secret),
				"use up to 255 letters, digits and the characters _ . : -")
		case f.OnChange != "" && f.OnChange != OnChangeRestart:
			return warden.Hint(invalid("secret %q has env= and on-change=%s, but the variables of a running program cannot change",
				secret, f.OnChange),
				"leave out on-change, so that a new version replaces the tasks")
		case slices.ContainsFunc(s.Env, func(e string) bool { return strings.HasPrefix(e, f.Env+"=") }):
			return warden.Hint(invalid("both --env and secret %q set the variable %q", secret, f.Env),
				"remove the variable from the service's environment; an update does that with --env-rm")
		case slices.ContainsFunc(s.Files[:i], func(other File) bool { return other.Env == f.Env }):
			return warden.Hint(invalid("two secrets set the variable %q", f.Env), "remove one of the secrets, or give it another env=")
		}
	}
	return nil
}

// CheckSecretEnv is like Check for the secrets that become environment variables. It accepts those
// in had.
func (p Policy) CheckSecretEnv(zone string, secrets, had []File) error {
	if !p.NoSecretEnv {
		return nil
	}
	for _, f := range secrets {
		if f.Env != "" && !slices.ContainsFunc(had, func(h File) bool { return h.Env == f.Env && h.Secret == f.Secret }) {
			return zonehint.Hint(warden.Errorf(warden.CodeWrongZone, "",
				"zone %s does not allow secrets as environment variables, and secret %q has env=", zone, warden.Clip(f.Secret)),
				zonehint.Offer{Lead: "let the program read the file; or an operator can allow it", Flags: "--secret-env allow", Zone: zone})
		}
	}
	return nil
}
