package dockerapi

import (
	"errors"
	"fmt"
	"net/http"

	"warden"
	"warden/api"
)

// exactError is an error whose status and text Docker's clients rely on.
type exactError struct {
	status int
	text   string
}

func (e *exactError) Error() string { return e.text }

func dockerError(status int, format string, args ...any) error {
	return &exactError{status, fmt.Sprintf(format, args...)}
}

// errOutOfSequence is Swarm's answer to an update of an object that has changed since the client
// read it. Clients retry if a message ends with these words.
var errOutOfSequence = dockerError(http.StatusInternalServerError, "update out of sequence")

// fail sends err as Docker's error object.
func (r *request) fail(err error) {
	e, ok := errors.AsType[*exactError](err)
	if !ok {
		err = api.FromError(err)
		e = &exactError{statusOf(warden.CodeOf(err)), err.Error()}
		if hint := warden.HintOf(err); hint != "" {
			e.text += "; " + hint
		}
	}
	r.reply(e.status, map[string]string{"message": e.text})
}

func statusOf(code warden.Code) int {
	switch code {
	case warden.CodeNotFound:
		return http.StatusNotFound
	case warden.CodeExists:
		return http.StatusConflict
	case warden.CodeDenied, warden.CodeWrongZone:
		return http.StatusForbidden
	case warden.CodeLocked, warden.CodeUninitialized, warden.CodeInitialized, warden.CodeNotManager, warden.CodeUnavailable:
		return http.StatusServiceUnavailable
	case warden.CodeInternal, warden.CodeTimeout, warden.CodeNoLeader, warden.CodeConflict:
		return http.StatusInternalServerError
	}
	return http.StatusBadRequest
}
