package taskspec

import (
	"slices"

	"warden"
)

// Identity holds the settings of a task's identity. Its fields mirror api.TaskIdentity, with 0 for
// an absent owner or group.
type Identity struct {
	UID, GID, Mode uint32
	Signal         string // as SignalName returns it
	OnChange       string // "", OnChangeRestart, OnChangeCommand or OnChangeNone; see CheckReload
	DNSNames       []string
}

// CheckIdentity refuses an identity that tasks of the named service cannot have. A spec without an
// identity passes. Errors: CodeInvalid, CodeTooLarge.
//
// Check does not include this check. Managers before warden.IdentityVersion store an identity
// unchecked, and such a spec must not make a node refuse its whole assignment.
func CheckIdentity(serviceName string, s Spec) error {
	id := s.Identity
	if id == nil {
		return nil
	}
	if err := CheckIdentityName(serviceName); err != nil {
		return err
	}
	switch {
	case max(id.UID, id.GID) >= idsMax:
		return warden.Hint(invalid("the identity's files have the uid or gid %d: tasks only have ids below %d", max(id.UID, id.GID), idsMax),
			"leave out uid and gid: the files then belong to the user with which the program starts")
	case len(s.Env) >= warden.EnvMax:
		return tooLarge("a task with an identity has at most %d environment variables, because the node adds SPIFFE_ENDPOINT_SOCKET", warden.EnvMax-1)
	case id.Mode > 0o777:
		return warden.Hint(invalid("mode %#o of the identity's key has more than the permission bits 0777", id.Mode), "write a mode such as 0440")
	case id.Signal != "" && SignalNumber(id.Signal) == 0:
		return warden.Hint(invalid("the identity's signal %q does not exist", warden.Clip(id.Signal)), "use a name as HUP or SIGHUP, or a number")
	case slices.Contains(unhandled, id.Signal):
		return warden.Hint(invalid("the identity's signal is %s, which no program can handle", id.Signal), "name the signal at which the program reads its files again, such as HUP")
	case len(id.DNSNames) > warden.IdentityDNSMax:
		return warden.Hint(tooLarge("the identity has %d further DNS names; the limit is %d", len(id.DNSNames), warden.IdentityDNSMax), "keep only the names that clients call")
	}
	for i, name := range id.DNSNames {
		if err := checkFurtherName(name); err != nil {
			return err
		}
		if i > 0 && id.DNSNames[i-1] >= name {
			return invalid("the identity's DNS name %s is repeated or out of order", name)
		}
	}
	return checkOwnDir(s, warden.IdentityDir, "the task's identity")
}

// checkOwnDir refuses mounts and files at or below dir, a sibling of warden.SecretsDir. Check
// guards the folders above both.
func checkOwnDir(s Spec, dir, whose string) error {
	for _, m := range s.Mounts {
		if Within(m.Target, dir) {
			return errTaken(m, dir, whose)
		}
	}
	for _, f := range slices.Concat(s.Files, s.Configs) {
		if Within(f.Target, dir) {
			return warden.Hint(invalid("%q cannot have the target %s: %s is for %s", warden.Clip(f.Secret), warden.Clip(f.Target), dir, whose), "choose another target=")
		}
	}
	return nil
}
