package manager

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"warden"
	"warden/api"
	"warden/control"
	"warden/door"
	"warden/internal/state/allowance"
	"warden/store"
)

// Limits on the calls of operators.
const (
	callsPerOperator = 256 // in progress at one manager, over all connections
	callsPerShared   = 512 // the same for keys from ID tokens, of which one operator has hundreds
	// A client whose connection has no free stream waits without an error. So a connection has a
	// stream for each call of its operator, and a few more on which further calls are refused.
	streamsPerConnection = callsPerOperator + 16
	headerBytesMax       = 16 << 10 // of one call
	// operatorWindow is the flow-control window of one stream, which a call can fill before it is
	// read. A command in a task or an attached client can also have one message of up to 4 MiB on
	// its way.
	operatorWindow = 256 << 10
	// finishWithin limits a call that outlasts the cut of its connection. It covers an election and
	// the wait for a silent manager.
	finishWithin = time.Minute
	// stopGrace is how long a manager that stops lets open calls send their answers.
	stopGrace = time.Second
	// Every operator may renew a key, and each step is a command in the log. So a key gets
	// renewalsBurst steps at once, and then one per renewalsEvery.
	renewalsBurst = 8
	renewalsEvery = time.Minute
	// exportsBurst is the same for exported keys. It lets a login refresh all its folders twice.
	exportsBurst = 16
)

// finishes lists the calls with which admins can cut their own connection. Such a call runs to its
// end, so that the admin learns that it succeeded. The apply checks the grants once more.
var finishes = map[string]bool{"UpdateOperator": true, "RemoveOperator": true, "RemoveIssuer": true}

// operatorCalls passes the calls that arrive at the operators' door to package control. Safe for
// concurrent use.
type operatorCalls struct {
	nodeID  string
	control *control.Server
	explain func(error) error // adds this manager's obstacle to an error
	counts  *counts
	store   *store.Store
	memory  *callMemory

	renewals, exports allowance.Allowance // by key ID

	mu   sync.Mutex     // guards open; held for map access only
	open map[string]int // calls in progress, by the operator's ID
}

func (m *Manager) newOperatorCalls() *operatorCalls {
	return &operatorCalls{
		nodeID: m.cfg.NodeID, control: m.control, explain: m.explain, counts: &m.counts, store: m.store, memory: m.callMemory,
		renewals: allowance.Allowance{Burst: renewalsBurst, Period: renewalsEvery},
		exports:  allowance.Allowance{Burst: exportsBurst, Period: renewalsEvery}, open: map[string]int{},
	}
}

// server returns a gRPC server with the service Control and no other.
func (o *operatorCalls) server() *grpc.Server {
	s := grpc.NewServer(grpc.Creds(door.Credentials()), grpc.MaxRecvMsgSize(warden.MessageMax), grpc.MaxSendMsgSize(warden.MessageMax),
		grpc.MaxConcurrentStreams(streamsPerConnection), grpc.MaxHeaderListSize(headerBytesMax), grpc.ConnectionTimeout(warden.HandshakeTimeout),
		grpc.StaticStreamWindowSize(operatorWindow), grpc.StaticConnWindowSize(8*operatorWindow),
		grpc.ForceServerCodecV2(bytesCodec{}),
		// TCP notices a dead host, and pings notice a dead client behind a proxy. The timeout is
		// long, so that a command survives being suspended for a few minutes.
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: time.Minute, Timeout: 5 * time.Minute}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 4 * time.Second, PermitWithoutStream: true}))
	// Calls with one reply are registered as streams, which looks the same to clients. The limit on
	// calls then applies before a request is read into memory.
	desc := grpc.ServiceDesc{ServiceName: api.Control_ServiceDesc.ServiceName, HandlerType: (*any)(nil)}
	for _, m := range api.Control_ServiceDesc.Methods {
		desc.Streams = append(desc.Streams, grpc.StreamDesc{StreamName: m.MethodName, Handler: o.handler(func(as api.ControlServer, call *operatorCall) error {
			reply, err := m.Handler(as, call.ctx, call.RecvMsg, func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, run grpc.UnaryHandler) (any, error) {
				if finishes[m.MethodName] {
					return call.finish(req, run)
				}
				return run(ctx, req)
			})
			if err != nil {
				return err
			}
			return call.ServerStream.SendMsg(reply) // A success is reported even after a cut.
		})})
	}
	desc.Streams = append(desc.Streams, o.streams()...)
	for i, m := range desc.Streams {
		desc.Streams[i].Handler = o.memory.meter(m.Handler)
	}
	s.RegisterService(&desc, nil)
	return s
}

// streams returns the streaming calls of the service Control, each with the checks of this door.
func (o *operatorCalls) streams() (all []grpc.StreamDesc) {
	for _, m := range api.Control_ServiceDesc.Streams {
		run := m.Handler
		m.Handler = o.handler(func(as api.ControlServer, call *operatorCall) error {
			if err := run(as, call); err != nil {
				return err
			}
			return context.Cause(call.ctx) // A stream that was cut must not look complete.
		})
		all = append(all, m)
	}
	return all
}

// handler returns a gRPC handler that passes its call to serve.
func (o *operatorCalls) handler(run func(api.ControlServer, *operatorCall) error) grpc.StreamHandler {
	return func(_ any, stream grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(stream)
		return o.serve(stream.Context(), method, stream, run)
	}
}

// serve runs a call in the name of the connection's operator. If the connection is cut, the call
// ends with the reason for the cut. stream is nil for a call with one reply from Docker's port.
func (o *operatorCalls) serve(ctx context.Context, method string, stream grpc.ServerStream, run func(api.ControlServer, *operatorCall) error) error {
	c, err := door.ConnOf(ctx)
	if err == nil {
		err = c.Check()
	}
	if err == nil {
		err = o.admit(c.Operator, method)
	}
	if err == nil {
		err = o.begin(c.Operator)
	}
	if err != nil {
		o.counts.refusal(warden.DoorControl, err)
		return api.Error(err)
	}
	defer o.end(c.Operator)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.Context(), cancel)()
	call := &operatorCall{ServerStream: stream, ctx: ctx, conn: c}
	if err = run(o.control.As(actorOf(c.Operator, o.nodeID, c.Remote)), call); err == nil {
		return nil
	}
	if cut := context.Cause(c.Context()); cut != nil && !call.finishing {
		return api.Error(cut)
	}
	return api.Error(o.explain(err))
}

// admit refuses a call over a connection whose key was replaced, and a flood of renewals or
// exports. Errors: CodeUnavailable, CodeLimited.
func (o *operatorCalls) admit(who door.Operator, method string) error {
	now := time.Now()
	if err := judgeCall(o.store.View(), who, now); err != nil {
		return err
	}
	switch method {
	case api.Control_RenewKey_FullMethodName:
		if ok, _ := o.renewals.Spend(who.KeyID, "", now); !ok {
			return warden.Hint(warden.Errorf(warden.CodeLimited, "renewing the key", "key %s of operator %s has had too many attempts", who.KeyID, who.Name),
				"the key stays valid, and a later command will renew it")
		}
	case api.Control_ExportKey_FullMethodName:
		if ok, _ := o.exports.Spend(who.KeyID, "", now); !ok {
			return warden.Hint(warden.Errorf(warden.CodeLimited, "exporting a key", "key %s of operator %s has exported too many keys", who.KeyID, who.Name), "try again in a minute")
		}
	}
	return nil
}

// begin counts a call until end is called. Errors: CodeLimited.
func (o *operatorCalls) begin(who door.Operator) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	limit := callsPerOperator
	if who.Person != "" {
		limit = callsPerShared
	}
	if o.open[who.Share()] >= limit {
		return warden.Hint(warden.Errorf(warden.CodeLimited, "accepting the call",
			"operator %s has %d calls in progress at this manager, which is the limit", who.Name, limit),
			"wait until other commands have ended")
	}
	o.open[who.Share()]++
	return nil
}

func (o *operatorCalls) end(who door.Operator) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.open[who.Share()]--; o.open[who.Share()] == 0 {
		delete(o.open, who.Share())
	}
}

// operatorCall is the stream of one call. No message passes after the connection was cut, although
// the connection stays open for a moment.
type operatorCall struct {
	grpc.ServerStream
	ctx       context.Context // also ends when the connection is cut
	conn      *door.Conn
	finishing bool // finish has run the call, so the cut is not the cause of its error
}

func (c *operatorCall) Context() context.Context { return c.ctx }

func (c *operatorCall) RecvMsg(m any) error {
	if err := c.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	return c.conn.Check()
}

func (c *operatorCall) SendMsg(m any) error {
	if err := c.conn.Check(); err != nil {
		return err
	}
	return c.ServerStream.SendMsg(m)
}

// finish runs a call whose request has arrived, and keeps a cut from interrupting it.
func (c *operatorCall) finish(req any, run grpc.UnaryHandler) (any, error) {
	c.finishing = true
	defer c.conn.Hold()()
	ctx, cancel := context.WithTimeout(c.ServerStream.Context(), finishWithin)
	defer cancel()
	return run(ctx, req)
}

// refusalServer returns the gRPC server for refused connections. It has no service, reads no
// request, and answers every call with the reason for the refusal.
func refusalServer() *grpc.Server {
	return grpc.NewServer(grpc.Creds(door.Credentials()), grpc.MaxConcurrentStreams(2), grpc.MaxHeaderListSize(headerBytesMax),
		grpc.ReadBufferSize(0), grpc.WriteBufferSize(0),
		grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
			c, err := door.ConnOf(stream.Context())
			if err == nil {
				err = c.Refusal
			}
			return api.Error(err)
		}))
}

// serveOperators runs s until ctx ends, and then gives open calls stopGrace to answer.
func serveOperators(ctx context.Context, s *grpc.Server, l *door.Listener) error {
	defer context.AfterFunc(ctx, func() {
		defer time.AfterFunc(stopGrace, s.Stop).Stop()
		s.GracefulStop()
	})()
	if err := s.Serve(l); err != nil && ctx.Err() == nil {
		return err
	}
	return nil
}

// explain prefixes err with this manager's obstacle, if the obstacle may have caused err. The error
// keeps its code.
func (m *Manager) explain(err error) error {
	switch failure := api.FromError(err); warden.CodeOf(failure) {
	case warden.CodeNoLeader, warden.CodeNotLeader, warden.CodeUnavailable, warden.CodeTimeout, warden.CodeInternal:
		if m.cfg.Obstacle == nil {
			break
		}
		if cause := m.cfg.Obstacle(); cause != nil {
			return warden.Hint(warden.Wrap(cause.Error(), failure), warden.HintOf(cause))
		}
	}
	return err
}
