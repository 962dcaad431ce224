package api

import (
	"regexp"

	"warden"
)

// RequestIDKey is the gRPC metadata key under which a client of Control sends its request ID. The
// ID makes the call idempotent, so that a retry after a lost reply takes effect only once.
const RequestIDKey = "warden-request-id"

var requestIDPattern = regexp.MustCompile(`^[A-Za-z0-9._:-]+$`)

// CheckRequestID returns a CodeInvalid error if id is empty, is too long, or contains a forbidden
// character. The parameter most is the maximum length.
func CheckRequestID(id string, most int) error {
	if len(id) > most || !requestIDPattern.MatchString(id) {
		return warden.Errorf(warden.CodeInvalid, "", "want 1 to %d characters of A-Z, a-z, 0-9, '.', '_', ':', '-'", most)
	}
	return nil
}
