package cli

import (
	"cmp"
	"context"
	"sync"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/internal/releases"
)

// This file has the only check of a daemon's release. A daemon below warden.OldestVersion would
// ignore the fields that it does not know, so it gets no change, and its answers are not shown.

// checkRelease refuses a daemon with this apply version if it is too old. Errors: CodeUnsupported.
func (d *Daemon) checkRelease(applyVersion uint32) error {
	if applyVersion >= warden.OldestVersion || d.AnyRelease {
		return nil
	}
	release := releases.Of(applyVersion)
	who, where := "the daemon", "on its host, and restart the daemon"
	if d.Remote != nil {
		who, where = "a manager of context "+d.Context, "on all managers, and restart their daemons"
	}
	err := warden.Errorf(warden.CodeUnsupported, "", "%s runs release %s, but this wardenctl needs %s or newer",
		who, release, releases.Of(warden.OldestVersion))
	return warden.Hint(err, "install the package of release "+releases.Number+" "+where+"; or use the wardenctl of release "+release)
}

// managerVersion returns the apply version of a context's manager. Each connection begins with this
// reply, so the check of a context needs no call.
func managerVersion(me *api.WhoAmIReply) uint32 {
	const ofRelease03 = 12 // Its managers report no version, and older ones serve no contexts.
	return cmp.Or(me.GetApplyVersion(), ofRelease03)
}

// onlyReads reports whether a call can be sent before the daemon's release is known. Most commands
// begin with such a call, so the check adds no round trip to them.
func onlyReads(method string) bool {
	switch method {
	case api.Control_List_FullMethodName, api.Control_Browse_FullMethodName, api.Control_Status_FullMethodName,
		api.Control_WhoAmI_FullMethodName:
		return true
	}
	return false
}

// askRelease begins the check of the daemon at a socket, unless that daemon has passed it. verdict
// waits for the result. A failure is not remembered, because a command that runs for days must
// notice an upgrade.
func (d *Daemon) askRelease(ctx context.Context) (verdict func() error) {
	if d.newEnough.Load() || d.AnyRelease {
		return func() error { return nil }
	}
	result := make(chan error, 1)
	go func() { // ends with the call
		_, err := d.Info(ctx)
		result <- err
	}()
	return sync.OnceValue(func() error { return <-result })
}

// callIfNewEnough checks the daemon's release for each unary call at a socket.
func (d *Daemon) callIfNewEnough(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn,
	call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	if info, isInfo := reply.(*api.InfoReply); isInfo {
		if err := call(ctx, method, request, reply, conn, opts...); err != nil {
			return err
		}
		d.newEnough.Store(info.GetApplyVersion() >= warden.OldestVersion)
		return d.checkRelease(info.GetApplyVersion())
	}
	verdict := d.askRelease(ctx)
	if !onlyReads(method) && verdict() != nil {
		return verdict()
	}
	err := call(ctx, method, request, reply, conn, opts...)
	return cmp.Or(verdict(), err)
}

// streamIfNewEnough intercepts each stream at a socket.
func (d *Daemon) streamIfNewEnough(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
	open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	verdict := d.askRelease(ctx)
	if !onlyReads(method) && verdict() != nil {
		return nil, verdict()
	}
	s, err := open(ctx, desc, conn, method, opts...)
	if err != nil {
		return nil, cmp.Or(verdict(), err)
	}
	return checkedStream{heldStream{s, verdict}}, nil
}

// heldStream delivers no message before the daemon has passed the check of its release.
type heldStream struct {
	grpc.ClientStream
	verdict func() error
}

// RecvMsg implements grpc.ClientStream.
func (s heldStream) RecvMsg(m any) error {
	if err := s.verdict(); err != nil {
		return err
	}
	return s.ClientStream.RecvMsg(m)
}
