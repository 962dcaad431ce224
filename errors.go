package warden

import (
	"context"
	"errors"
	"fmt"
)

// Code is the kind of an error, from a closed list. Codes are sent over the wire.
// docs/reference/errors.md has a row for each.
type Code string

// The error codes. A test checks that each one is documented.
const (
	CodeInternal      Code = "internal"      // a bug or a broken machine
	CodeInvalid       Code = "invalid"       // input that is malformed or out of bounds
	CodeUsage         Code = "usage"         // the command line itself is wrong
	CodeNotFound      Code = "not-found"     // no object has this ID or name
	CodeAmbiguous     Code = "ambiguous"     // a prefix fits several objects
	CodeExists        Code = "exists"        // the name is taken
	CodeConflict      Code = "conflict"      // the object has changed meanwhile
	CodeInUse         Code = "in-use"        // another object still needs this one
	CodeDenied        Code = "denied"        // the subject may not do this
	CodeUnauthentic   Code = "unauthentic"   // a proof, MAC, chain or signature is invalid
	CodeUnknownToken  Code = "unknown-token" // no such token, or its secret is wrong
	CodeExpired       Code = "expired"       // the token or certificate has expired
	CodeClock         Code = "clock"         // a clock is wrong
	CodeUsedUp        Code = "used-up"       // the token has no uses left
	CodeRevoked       Code = "revoked"       // the token was revoked
	CodeBinding       Code = "binding"       // the token is for another host name or address
	CodeWrongRoot     Code = "wrong-root"    // the peer does not present the pinned root
	CodeWrongCluster  Code = "wrong-cluster" // a certificate or peer is from another cluster
	CodeEvicted       Code = "evicted"       // the node was removed and cannot come back
	CodeWrongRole     Code = "wrong-role"    // the node does not have the required role
	CodeWrongKey      Code = "wrong-key"     // the leaf's key is not the recorded one
	CodeWrongZone     Code = "wrong-zone"    // the zone forbids the request
	CodeNoFit         Code = "no-fit"        // the node no longer fits the task
	CodeLimited       Code = "limited"       // too many attempts; retry later
	CodeTooLarge      Code = "too-large"     // a size or count exceeds its limit
	CodeLocked        Code = "locked"        // the node needs the unlock key or its TPM
	CodeWrongUnlock   Code = "wrong-unlock"  // this unlock key does not open this manager
	CodeUninitialized Code = "uninitialized" // the daemon belongs to no cluster
	CodeInitialized   Code = "initialized"   // the daemon belongs to a cluster already
	CodeNotManager    Code = "not-manager"   // only a manager can answer the call
	CodeNotLeader     Code = "not-leader"    // only the leader can answer the call
	CodeNoLeader      Code = "no-leader"     // the managers currently have no leader
	CodeNoQuorum      Code = "no-quorum"     // the change would lose the managers' quorum
	CodeUnavailable   Code = "unavailable"   // unreachable or not ready; a retry may help
	CodeTimeout       Code = "timeout"       // no answer in time; the outcome may be unknown
	CodeCorrupt       Code = "corrupt"       // stored data fails authentication or parsing
	CodeForeign       Code = "foreign"       // stored data is for another node, place or cluster
	CodePermissions   Code = "permissions"   // other users can read a file with keys
	CodeUnsupported   Code = "unsupported"   // this machine or version lacks the feature
)

// Reason explains a decision. Class is a word from a closed set, for programs. Text is for people,
// and no program may parse it.
type Reason struct{ Class, Text string }

// Error is an error with a code. Op says what was attempted, as a gerund with an identifier, such
// as "joining 10.0.0.5:2377". Err is the cause, and HintText tells the user what to do. No field
// may contain a secret.
type Error struct {
	Code     Code
	Op       string
	Err      error
	HintText string
}

// Error returns "op: cause".
func (e *Error) Error() string {
	switch {
	case e.Err == nil:
		return e.Op
	case e.Op == "":
		return e.Err.Error()
	}
	return e.Op + ": " + e.Err.Error()
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// Errorf returns an Error with the given code. The cause is built by fmt.Errorf, so format may use
// %w.
func Errorf(code Code, op, format string, args ...any) error {
	return &Error{Code: code, Op: op, Err: fmt.Errorf(format, args...)}
}

// Wrap adds op to err and keeps its code and hint. It returns nil if err is nil.
func Wrap(op string, err error) error {
	if err == nil {
		return nil
	}
	return &Error{Code: CodeOf(err), Op: op, Err: err, HintText: HintOf(err)}
}

// Recode wraps err with op and a different code. It returns nil if err is nil.
func Recode(code Code, op string, err error) error {
	if err == nil {
		return nil
	}
	return &Error{Code: code, Op: op, Err: err, HintText: HintOf(err)}
}

// Hint adds to err a hint that tells the user what to do. It returns nil if err is nil.
func Hint(err error, hint string) error {
	if err == nil {
		return nil
	}
	return &Error{Code: CodeOf(err), Err: err, HintText: hint}
}

// CodeOf returns the code of the outermost Error in err's chain. If there is none, it returns
// CodeTimeout for a context's deadline, CodeUnavailable for a context's cancellation, and
// CodeInternal for other errors. It returns "" for nil.
func CodeOf(err error) Code {
	if err == nil {
		return ""
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return CodeTimeout
	case errors.Is(err, context.Canceled):
		return CodeUnavailable
	}
	return CodeInternal
}

// HintOf returns the first hint found in err's chain, or "".
func HintOf(err error) string {
	for err != nil {
		e, ok := errors.AsType[*Error](err)
		if !ok {
			return ""
		}
		if e.HintText != "" {
			return e.HintText
		}
		err = e.Err
	}
	return ""
}

// Refusal reports whether the code means that a rule forbids the request. The command line exits
// with status 3 for such errors.
func (c Code) Refusal() bool {
	switch c {
	case CodeDenied, CodeUnauthentic, CodeUnknownToken, CodeExpired, CodeClock, CodeUsedUp, CodeRevoked, CodeBinding, CodeWrongRoot,
		CodeWrongCluster, CodeEvicted, CodeWrongRole, CodeWrongKey, CodeWrongZone, CodeLimited, CodeLocked, CodeWrongUnlock,
		CodeNoQuorum, CodeInUse, CodePermissions:
		return true
	}
	return false
}
