package taskspec

import "warden"

// CheckNextDir refuses the mounts, secrets and configs of a maker that are at or below
// warden.NextDir. The caller decides whether the spec is a maker's. Errors: CodeInvalid.
func CheckNextDir(s Spec) error {
	return checkOwnDir(s, warden.NextDir, "the values that the job makes")
}
