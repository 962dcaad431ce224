// Package check has the rules of the replicated state that need only the record itself and its
// earlier version. Package state calls them, and has the rules that look at other records.
//
// All replicas must decide alike, so a changed check waits for a higher apply version. Every
// function is pure, and returns CodeInvalid unless it says otherwise.
package check

import (
	"warden"
	"warden/api"
)

const hashBytes = 32

func invalid(format string, args ...any) error {
	return warden.Errorf(warden.CodeInvalid, "", format, args...)
}

// ID returns an error if id is not a valid ID. The argument what names the field in the
// message.
func ID(what, id string) error {
	if !warden.ValidID(id) {
		return invalid("%s is not an ID of %d characters", what, warden.IDLength)
	}
	return nil
}

// Hash returns an error unless h has the length of a SHA-256 sum. If optional is true, h may
// also be empty.
func Hash(what string, h []byte, optional bool) error {
	if len(h) != hashBytes && !(optional && len(h) == 0) {
		return invalid("%s has %d bytes, want %d", what, len(h), hashBytes)
	}
	return nil
}

// Bytes refuses byte strings that are empty or too long.
func Bytes(what string, b []byte, bytesMax int) error {
	if len(b) == 0 || len(b) > bytesMax {
		return invalid("%s has %d bytes, want 1 to %d", what, len(b), bytesMax)
	}
	return nil
}

func Role(what string, r api.Role) error {
	if r != api.Role_ROLE_WORKER && r != api.Role_ROLE_MANAGER {
		return invalid("%s is neither worker nor manager", what)
	}
	return nil
}
