package state

import (
	"cmp"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// Limits that only the checks of records use.
const (
	actorNameMax    = 255     // bytes
	statusTextMax   = 1 << 10 // bytes; longer text is cut
	usersShown      = 5       // users that an in-use error lists by name
	hashBytes       = 32
	wrappedKeyMax   = 4 << 10 // bytes of a sealed data key
	sealOverheadMax = 4 << 10 // bytes that sealing adds to a value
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
	if v.GetConfig() {
		if v.GetSizeBytes() != uint64(len(v.GetData())) || len(v.GetCiphertext())+len(v.GetWrappedKey()) > 0 || v.GetKeysetGeneration() != 0 {
			return invalid("a config must have an unsealed value and a size that matches the value")
		}
		return checkBytes("the value", v.GetData(), warden.ConfigBytesMax)
	}
	if v.GetSizeBytes() > warden.SecretBytesMax {
		return warden.Errorf(warden.CodeTooLarge, "", "the value has %d bytes; the limit is %d", v.GetSizeBytes(), warden.SecretBytesMax)
	}
	if v.GetKeysetGeneration() == 0 {
		return invalid("generations start at 1")
	}
	return cmp.Or(
		checkBytes("the sealed value", v.GetCiphertext(), warden.SecretBytesMax+sealOverheadMax),
		checkBytes("the sealed data key", v.GetWrappedKey(), wrappedKeyMax))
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
		if err := checkID("the ID of a referenced secret or config", r.GetSecretId()); err != nil {
			return err
		}
	}
	return checkTemplates(x, s)
}

// checkID returns an error if id is not a valid ID. The argument what names the field in the
// message.
func checkID(what, id string) error {
	if !warden.ValidID(id) {
		return invalid("%s is not an ID of %d characters", what, warden.IDLength)
	}
	return nil
}

// checkHash returns an error unless h has the length of a SHA-256 sum. If optional is true, h may
// also be empty.
func checkHash(what string, h []byte, optional bool) error {
	if len(h) != hashBytes && !(optional && len(h) == 0) {
		return invalid("%s has %d bytes, want %d", what, len(h), hashBytes)
	}
	return nil
}

// checkBytes refuses byte strings that are empty or too long.
func checkBytes(what string, b []byte, bytesMax int) error {
	if len(b) == 0 || len(b) > bytesMax {
		return invalid("%s has %d bytes, want 1 to %d", what, len(b), bytesMax)
	}
	return nil
}

func checkRole(what string, r api.Role) error {
	if r != api.Role_ROLE_WORKER && r != api.Role_ROLE_MANAGER {
		return invalid("%s is neither worker nor manager", what)
	}
	return nil
}
