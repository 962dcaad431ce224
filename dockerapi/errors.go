package dockerapi

import (
	"errors"
	"fmt"
	"net/http"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/internal/invisible"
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

// swarmTexts holds Swarm's words for the states of a node, which scripts and tools look for.
var swarmTexts = map[warden.Code]string{
	warden.CodeUninitialized: `This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again.`,
	warden.CodeNotManager:    "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager.",
	warden.CodeLocked:        `Swarm is encrypted and needs to be unlocked before it can be used. Please use "docker swarm unlock" to unlock it.`,
	warden.CodeNoLeader:      leaderlessText,
}

// errorBytesMax bounds the text of an error, which may list every refused field of a body.
const errorBytesMax = 16 << 10

// fail sends err as Docker's error object. If the answer has begun, fail breaks the connection
// instead, so that the client cannot take the answer for a complete one.
func (r *request) fail(err error) {
	if r.w.begun {
		panic(http.ErrAbortHandler)
	}
	status, text := explainError(err)
	if status == http.StatusTooManyRequests {
		r.w.Header().Set("Retry-After", "1")
	}
	r.reply(status, map[string]string{"message": text})
}

// explainError returns the status of an error, and a text that is safe for a terminal.
func explainError(err error) (status int, text string) {
	if e, ok := errors.AsType[*exactError](err); ok {
		status, text = e.status, e.text
	} else {
		err = api.FromError(err)
		status, text = statusOf(warden.CodeOf(err)), withHint(err)
		if words, ok := swarmTexts[warden.CodeOf(err)]; ok {
			text = words + " (Warden: " + text + ")"
		}
	}
	if len(text) > errorBytesMax {
		text = warden.Cut(text, errorBytesMax) + "…"
	}
	return status, dockerspec.PlainText(invisible.Explain(text))
}

func statusOf(code warden.Code) int {
	switch code {
	case warden.CodeNotFound:
		return http.StatusNotFound
	case warden.CodeExists:
		return http.StatusConflict
	case warden.CodeDenied, warden.CodeWrongZone, warden.CodeUnauthentic, warden.CodeExpired, warden.CodeRevoked, warden.CodeWrongKey:
		return http.StatusForbidden
	case warden.CodeLimited:
		return http.StatusTooManyRequests
	case warden.CodeLocked, warden.CodeUninitialized, warden.CodeInitialized, warden.CodeNotManager, warden.CodeNotLeader, warden.CodeUnavailable:
		return http.StatusServiceUnavailable
	case warden.CodeInternal, warden.CodeCorrupt, warden.CodeTimeout, warden.CodeNoLeader, warden.CodeConflict:
		return http.StatusInternalServerError
	}
	return http.StatusBadRequest
}
