package state

import (
	"warden"
	"warden/api"
	"warden/store/state/internal/check"
	"warden/taskspec"
)

// Limits that only the checks of records use.
const (
	actorNameMax  = 255     // bytes
	statusTextMax = 1 << 10 // bytes; longer text is cut
	usersShown    = 5       // users that an in-use error lists by name
)

// CheckCommand checks the parts that every command needs: a request ID, an actor, and no more than
// warden.CommandOpsMax operations. It returns CodeInvalid or CodeTooLarge.
func CheckCommand(c *api.Command) error {
	const op = "checking a command"
	switch id := c.GetRequestId(); {
	case id == "" || len(id) > warden.RequestIDMax:
		return warden.Errorf(warden.CodeInvalid, op, "want a request ID of 1 to %d bytes", warden.RequestIDMax)
	case len(c.GetOperations()) > warden.CommandOpsMax:
		return warden.Errorf(warden.CodeTooLarge, op, "%d operations; the limit is %d", len(c.GetOperations()), warden.CommandOpsMax)
	}
	switch c.GetActor().GetKind() {
	case "uid", "node", "operator", "system":
	default:
		return warden.Errorf(warden.CodeInvalid, op, "want an actor of a known kind")
	}
	if len(c.GetActor().GetName()) > actorNameMax || len(c.GetActor().GetVia()) > actorNameMax {
		return warden.Errorf(warden.CodeInvalid, op, "the actor's name is too long")
	}
	return nil
}

func invalid(format string, args ...any) error {
	return warden.Errorf(warden.CodeInvalid, "", format, args...)
}

func checkSecretVersion(v *api.SecretVersion) error {
	if v.GetVersion() == 0 || v.GetId() != SecretVersionID(v.GetSecretId(), v.GetVersion()) {
		return invalid("its ID does not match its secret and version")
	}
	return check.Value(v)
}

// checkTaskSpec checks the task spec of a service or task. It does not check that the referenced
// secrets and configs exist; filesMayEnter and checkResolved do.
func checkTaskSpec(x *tx, s *api.TaskSpec) error {
	if err := taskspec.Check(s.Values(max(1, x.version()))); err != nil {
		return err
	}
	refs := s.GetSecrets()
	if x.version() >= warden.ContainersVersion {
		refs = s.Files()
	}
	for _, r := range refs {
		if err := check.ID("the ID of a referenced secret or config", r.GetSecretId()); err != nil {
			return err
		}
	}
	return checkTemplates(x, s)
}
