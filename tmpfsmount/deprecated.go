package tmpfsmount

import "warden/taskspec"

// NameMax is the length of the longest file name on a mount, in bytes.
//
// Deprecated: use taskspec.CheckTarget, which applies the limit.
const NameMax = 128

// CheckName returns CodeInvalid if a file on a mount cannot have the name.
//
// Deprecated: use taskspec.CheckTarget.
func CheckName(name string) error { return taskspec.CheckTarget(name) }
