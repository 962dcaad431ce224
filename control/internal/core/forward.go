package core

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/access/callrule"
)

// ForwardFor is how long a call waits for a leader.
const ForwardFor = 10 * time.Second

// here reports whether the manager that receives the call answers it, even if it is not the leader.
func (s *Call) here(req any) bool {
	if l, ok := req.(*api.ListRequest); ok {
		return l.Local
	}
	return s.Rule.Here
}

// Wipe clears the value of a secret in a request.
func Wipe(req any) {
	if r, ok := req.(interface{ GetData() []byte }); ok {
		clear(r.GetData())
	}
}

// unary is a handler with one reply.
type unary func(ctx context.Context, s *Call, req proto.Message) (proto.Message, error)

// answer authorises a call and runs it here or on the leader. reply is an empty message of the
// method's reply type. answer wipes any secret value in req.
func (c Caller) answer(ctx context.Context, method string, req, reply proto.Message, do unary) (proto.Message, error) {
	defer Wipe(req)
	s, err := c.server.decide(c.actor, method, req)
	if err != nil {
		return nil, err
	}
	run := do
	do = func(ctx context.Context, s *Call, req proto.Message) (proto.Message, error) {
		reply, err := run(ctx, s, req)
		return reply, s.recordDenial(req, err)
	}
	if s.Request = c.forwarded; s.Request != "" || s.here(req) {
		return do(ctx, s, req)
	}
	if s.Request, err = RequestOf(ctx, c.actor); err != nil {
		return nil, err
	}
	return s.onLeader(ctx, method, req, reply, do)
}

// onLeader runs the call on the leader. If there is no leader, or the leader changes, it retries
// for up to ForwardFor after the first failure. The request ID makes a retry safe.
func (s *Call) onLeader(ctx context.Context, method string, req, reply proto.Message, do unary) (proto.Message, error) {
	lost, patience := s.itself(req)
	var stop time.Time
	// The backoff is short, because a retry is cheap while there is no leader.
	for wait := 25 * time.Millisecond; ; wait = min(2*wait, 100*time.Millisecond) {
		reply, err := s.try(ctx, method, req, reply, do)
		switch warden.CodeOf(err) {
		case "":
			return reply, nil
		case warden.CodeNoLeader, warden.CodeNotLeader, warden.CodeUnavailable, warden.CodeTimeout:
		default:
			return nil, err
		}
		if stop.IsZero() {
			stop = time.Now().Add(patience)
		}
		if ctx.Err() != nil || time.Now().Add(wait).After(stop) {
			return nil, err
		}
		select {
		case <-ctx.Done():
		case <-lost:
			return &api.ChangeReply{Id: s.NodeID,
				Warnings: []string{"this node has become a worker, so the leader's answer could not reach it"}}, nil
		case <-time.After(wait):
		}
	}
}

// itself checks whether the call demotes this manager. The demotion cuts off the leader's reply, so
// the closing of lost serves as the reply. patience is how long to retry.
func (s *Call) itself(req any) (lost <-chan struct{}, patience time.Duration) {
	r, ok := req.(*api.UpdateNodeRequest)
	if !ok || r.Role != api.Role_ROLE_WORKER {
		return nil, ForwardFor
	}
	if id, err := s.Seen().Resolve(api.Kind_KIND_NODE, r.Reference); err != nil || id != s.NodeID {
		return nil, ForwardFor
	}
	return s.Cluster.RoleLost(), ForwardFor + warden.LeaseHold
}

// try makes one attempt at the call. The leader runs the handler, and any other manager forwards
// the call to the leader.
func (s *Call) try(ctx context.Context, method string, req, reply proto.Message, do unary) (proto.Message, error) {
	// The leader of a paused cluster may run an old release, which would misread the request.
	if s.Paused != nil && s.Rule.Right != callrule.Rule_VIEW {
		if err := s.Paused(ctx); err != nil {
			return nil, err
		}
	}
	if s.Store.IsLeader() {
		req := proto.Clone(req)
		defer Wipe(req)
		reply, err := do(ctx, s, req)
		return reply, api.FromError(err)
	}
	return reply, s.forward(ctx, method, string(s.Request), req, reply)
}

// forward sends a call with the request ID to the leader, and parses the answer into reply.
func (s *Call) forward(ctx context.Context, method, id string, req, reply proto.Message) error {
	raw, err := proto.Marshal(req)
	if err != nil {
		return warden.Recode(warden.CodeInternal, "forwarding", err)
	}
	defer clear(raw) // it may hold a secret's value
	f, err := s.Forward(ctx, &api.ForwardRequest{Method: method, Request: raw, Caller: s.Actor, RequestId: id})
	if err != nil {
		return api.FromError(err)
	}
	return warden.Recode(warden.CodeCorrupt, "reading the leader's reply", proto.Unmarshal(f.Reply, reply))
}
