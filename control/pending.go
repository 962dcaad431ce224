package control

import (
	"context"

	"warden"
	"warden/api"
)

// A method of call with the same name takes the place of each of these methods.

var errPending = warden.Errorf(warden.CodeUnsupported, "", "this manager does not serve the call")

func (*Server) attach(execStream, *api.ExecStart) error { return errPending }

func (*Server) signalTask(context.Context, *api.SignalRequest) (*api.SignalReply, error) {
	return nil, errPending
}

func (*Server) removeTask(context.Context, *api.ReferenceRequest) (*api.ChangeReply, error) {
	return nil, errPending
}
