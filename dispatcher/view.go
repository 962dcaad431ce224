package dispatcher

import (
	"context"
	"time"

	"warden"
	"warden/api"
)

// needsView reports whether a task of the assignment has the read-only API and has not ended. Pure.
func needsView(a assignment, policy *api.TaskPolicy) bool {
	if !policy.GetReadApi() {
		return false
	}
	for _, task := range a.tasks {
		if !task.GetStatus().GetState().Ended() && policy.For(task.GetServiceName()).GivesReadAPI(task.GetSpec()) {
			return true
		}
	}
	return false
}

// showView starts or stops sending the node the view of its zone.
func (p *pusher) showView(on bool) {
	switch {
	case on && p.hideView == nil:
		var ctx context.Context
		ctx, p.hideView = context.WithCancel(p.s.ctx)
		p.s.mu.Lock()
		defer p.s.mu.Unlock()
		p.s.spawn(func(context.Context) error { p.s.sendView(ctx); return nil })
	case !on && p.hideView != nil:
		p.hideView()
		p.hideView = nil
	}
}

// sendView sends the view of the node's zone until ctx ends.
func (s *session) sendView(ctx context.Context) {
	s.keepStreaming(ctx, s.sendViewOnce, "failed to send the node the view of its zone; trying again")
}

// sendViewOnce serves one stream, until it ends. Only one set is on its way at a time.
func (s *session) sendViewOnce(ctx context.Context) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	stream, err := api.NewZoneViewClient(s.link.of.cc).Push(ctx)
	if err != nil {
		return api.FromError(err)
	}
	subscriber := s.d.views.Follow(s.peer.Zone)
	defer subscriber.Close()
	for {
		set, err := subscriber.Next(ctx)
		if err != nil {
			return err
		}
		if s.hold(ctx); ctx.Err() != nil {
			return context.Cause(ctx)
		}
		late := time.AfterFunc(ackTimeout, func() {
			end(warden.Errorf(warden.CodeTimeout, "", "the node did not acknowledge a set in %s", ackTimeout))
		})
		_ = stream.Send(set) // If this fails, Recv reports the cause.
		_, err = stream.Recv()
		if late.Stop(); err != nil {
			return streamEnd(ctx, err)
		}
	}
}
