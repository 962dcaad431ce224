// Package api holds Warden's protobuf messages and gRPC services, and converts errors to and from
// their wire format.
//
// The messages serve directly as the records of the cluster; there are no separate in-memory
// structs for them. Treat a message that came from the store as immutable, and clone it before you
// change it.
package api

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"warden"
)

// Error converts err to a gRPC status that carries the error's code and hint. Wrapped errors are
// flattened into the text. Error(nil) returns nil.
func Error(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*warden.Error](err); !ok {
		if _, ok := status.FromError(err); ok {
			return err
		}
	}
	st, derr := status.New(grpcCode(warden.CodeOf(err)), err.Error()).WithDetails(Detail(err))
	if derr != nil {
		return status.Error(codes.Internal, err.Error())
	}
	return st.Err()
}

// FromError is the inverse of Error: it returns the *warden.Error that the other side sent. A gRPC
// status that did not come from Error gets the closest code: CodeUnavailable, CodeTimeout,
// CodeTooLarge, CodeUnsupported or CodeInternal. FromError(nil) returns nil.
func FromError(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*warden.Error](err); ok {
		return err
	}
	st, ok := status.FromError(err)
	if !ok {
		return err
	}
	for _, d := range st.Details() {
		if e, ok := d.(*ErrorDetail); ok {
			return e.Err()
		}
	}
	code := warden.CodeInternal
	switch st.Code() {
	case codes.Unavailable, codes.Canceled:
		code = warden.CodeUnavailable
	case codes.DeadlineExceeded:
		code = warden.CodeTimeout
	case codes.ResourceExhausted:
		code = warden.CodeTooLarge
	case codes.Unimplemented:
		code = warden.CodeUnsupported
	}
	return &warden.Error{Code: code, Err: errors.New(connectionCause(st.Message()))}
}

// connectionCause removes the wrapping that gRPC puts around the cause of a failed connection. gRPC
// offers that cause only as text. Other messages stay as they are.
func connectionCause(message string) string {
	_, quoted, _ := strings.Cut(message, "connection error: desc = ")
	cause, err := strconv.Unquote(quoted)
	if err != nil {
		return message
	}
	return strings.TrimPrefix(strings.TrimPrefix(cause, "transport: "), "Error while dialing: ")
}

// Err converts the detail to an error. An empty code becomes CodeInternal.
func (e *ErrorDetail) Err() error {
	code := cmp.Or(warden.Code(e.GetCode()), warden.CodeInternal)
	return &warden.Error{Code: code, Err: errors.New(e.GetText()), HintText: e.GetHint()}
}

// Detail converts err to a message, for protocols that do not use gRPC. Detail(nil) returns nil.
func Detail(err error) *ErrorDetail {
	if err == nil {
		return nil
	}
	return &ErrorDetail{Code: string(warden.CodeOf(err)), Text: err.Error(), Hint: warden.HintOf(err)}
}

// Transient reports whether a retry of the call that returned err may succeed.
func Transient(err error) bool {
	switch warden.CodeOf(FromError(err)) {
	case warden.CodeUnavailable, warden.CodeTimeout, warden.CodeNoLeader, warden.CodeNotLeader, warden.CodeConflict:
		return true
	}
	return errors.Is(err, context.DeadlineExceeded)
}

func grpcCode(c warden.Code) codes.Code {
	switch c {
	case warden.CodeInvalid, warden.CodeUsage, warden.CodeTooLarge:
		return codes.InvalidArgument
	case warden.CodeNotFound:
		return codes.NotFound
	case warden.CodeExists:
		return codes.AlreadyExists
	case warden.CodeConflict, warden.CodeNoFit:
		return codes.Aborted
	case warden.CodeUnavailable, warden.CodeNoLeader, warden.CodeNotLeader:
		return codes.Unavailable
	case warden.CodeTimeout:
		return codes.DeadlineExceeded
	case warden.CodeLimited:
		return codes.ResourceExhausted
	case warden.CodeUnsupported:
		return codes.Unimplemented
	case warden.CodeInternal, warden.CodeCorrupt:
		return codes.Internal
	}
	return codes.PermissionDenied
}
