package specrule

import (
	"cmp"

	"warden"
	"warden/api"
)

// Values returns the value of the secret or config that a spec refers to, or nil if the value is
// unknown. The checks do not change or keep the value.
type Values func(kind api.Kind, ref *api.SecretReference) []byte

var zeros [warden.SecretBytesMax]byte

// Sealed returns the stand-in for a secret's value of this size: zeros, which nobody may change.
// Managers open no secret for a check, so only a node finds the wrong references of a stored secret
// that is a template.
func Sealed(size uint64) []byte { return zeros[:min(size, warden.SecretBytesMax)] }

// limitsOf returns the noun for secrets or configs, the most bytes of one value, and the most bytes
// of all values of a task.
func limitsOf(kind api.Kind) (noun string, valueMax, taskMax int) {
	if kind == api.Kind_KIND_CONFIG {
		return "config", warden.ConfigBytesMax, warden.TaskConfigsMax
	}
	return "secret", warden.SecretBytesMax, warden.TaskSecretsMax
}

// CheckValue refuses a value of a secret or config that is empty or too large.
func CheckValue(op string, kind api.Kind, data []byte) error {
	switch _, bytesMax, _ := limitsOf(kind); {
	case len(data) == 0:
		return warden.Errorf(warden.CodeInvalid, op, "the value is empty")
	case len(data) > bytesMax:
		return warden.Errorf(warden.CodeTooLarge, op, "the value has %d bytes; the limit is %d", len(data), bytesMax)
	}
	return nil
}

// CheckTotal refuses a service whose secrets, or whose configs, have too many bytes together.
func CheckTotal(op string, kind api.Kind, bytes uint64) error {
	if noun, _, bytesMax := limitsOf(kind); bytes > uint64(bytesMax) {
		return warden.Errorf(warden.CodeInvalid, op, "its %ss have %d bytes together; the limit is %d", noun, bytes, bytesMax)
	}
	return nil
}

// CheckOnChange refuses an on-change setting of a secret or config that never changes.
func CheckOnChange(op, noun string, ref *api.SecretReference) error {
	if ref.Version == 0 || ref.OnChange == api.OnChange_ON_CHANGE_UNSPECIFIED && ref.Signal == "" {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, op,
		"%s %q is pinned to version %d, which never changes, so on-change has no meaning", noun, ref.SecretName, ref.Version),
		"leave out on-change, or the version")
}

// checkFiles applies CheckOnChange and CheckTotal to the secrets, or to the configs, of a spec.
func checkFiles(kind api.Kind, refs []*api.SecretReference, values Values) (err error) {
	noun, _, _ := limitsOf(kind)
	total := 0
	for _, ref := range refs {
		err, total = cmp.Or(err, CheckOnChange("", noun, ref)), total+len(values(kind, ref))
	}
	return cmp.Or(err, CheckTotal("", kind, uint64(total)))
}
