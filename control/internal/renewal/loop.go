package renewal

import (
	"context"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/secrets"
	"warden/store"
)

const (
	// A round that waits for tasks is polled, because a watch of all tasks would cost a large
	// cluster more. The pause is a tenth of the wait so far, within these bounds.
	pollMin = 25 * time.Millisecond
	pollMax = 500 * time.Millisecond
	// heldPollMax replaces pollMax for a round that other tasks delay, which may last for days.
	heldPollMax = 10 * time.Second
	// sleepMax bounds the time until the loop notices a jump of the clock.
	sleepMax = time.Minute
	// retryPause is the wait before a failed step is repeated.
	retryPause = 2 * time.Second
	// proposeFor bounds the wait for one command.
	proposeFor = 10 * time.Second
)

// Collect returns the values that a maker's task has written. The caller wipes them.
type Collect func(ctx context.Context, nodeID string, r *api.CollectRequest) (*api.CollectReply, error)

// loop is the state of Run. Only Run's goroutine changes the maps.
type loop struct {
	server  *core.Server
	collect Collect
	wakes   map[store.Key]int64 // when to look at a job or secret again
	waits   map[store.Key]int64 // since when a round that is due has been delayed
	busy    map[store.Key]bool  // jobs whose values are being collected
	done    chan store.Key      // receives each job of busy when the attempt has ended
	workers sync.WaitGroup
}

// Run begins and finishes rounds, and rotates secrets, until ctx ends or the store closes. Only the
// leader of a cluster that is not held calls it. While nothing is due, it wakes once a minute.
func Run(ctx context.Context, server *core.Server, collect Collect) {
	l := &loop{server: server, collect: collect,
		wakes: map[store.Key]int64{}, waits: map[store.Key]int64{}, busy: map[store.Key]bool{}, done: make(chan store.Key)}
	ctx, cancel := context.WithCancel(ctx)
	defer l.workers.Wait()
	defer cancel()
	w := server.Store.Watch(api.Kind_KIND_SERVICE, api.Kind_KIND_SECRET)
	defer w.Close()
	changed := make(chan struct{})
	l.workers.Go(func() { // ends with ctx, or when the store closes
		defer cancel()
		for w.Wait(ctx) == nil {
			select {
			case changed <- struct{}{}:
			case <-ctx.Done():
			}
		}
	})
	for l.note(store.Changes{Resync: true}); ; {
		select {
		case <-changed:
			changes, _ := w.Take()
			l.note(changes)
		case key := <-l.done:
			delete(l.busy, key)
		case <-time.After(l.pass(ctx)):
		case <-ctx.Done():
			return
		}
	}
}

// note marks the changed records that may need a step.
func (l *loop) note(c store.Changes) {
	v := l.wholeState()
	if c.Resync {
		for _, s := range v.ServicesWithRounds() {
			c.Keys = append(c.Keys, store.Key{Kind: api.Kind_KIND_SERVICE, ID: s.Id})
		}
		for _, s := range v.Secrets() {
			c.Keys = append(c.Keys, store.Key{Kind: api.Kind_KIND_SECRET, ID: s.Id})
		}
	}
	for _, key := range c.Keys {
		if v.Service(key.ID).GetRounds() != nil || v.Secret(key.ID).GetRotateEveryNs() != 0 {
			l.wakes[key] = 0
		}
	}
}

// wholeState returns the records of all zones, because the loop acts for no caller.
func (l *loop) wholeState() *store.View { return l.server.Store.View() }

// now returns the time that a command would get.
func (l *loop) now() int64 { return max(time.Now().UnixNano(), l.wholeState().Time()) }

// pass takes the steps that are due, and returns the time until the next one.
func (l *loop) pass(ctx context.Context) time.Duration {
	now := l.now()
	next := now + int64(sleepMax)
	for key, at := range l.wakes {
		if l.busy[key] {
			continue
		}
		if at <= now && ctx.Err() == nil {
			var err error
			if at, err = l.step(ctx, key); err != nil {
				l.warn(ctx, key, err)
				at = l.now() + int64(retryPause)
			}
			if l.wakes[key] = at; at == 0 {
				delete(l.wakes, key)
				continue
			}
		}
		next = min(next, at)
	}
	return time.Duration(next - l.now())
}

func (l *loop) warn(ctx context.Context, key store.Key, err error) {
	if ctx.Err() == nil && warden.CodeOf(err) != warden.CodeConflict {
		l.server.Logger.Warn("failed to take a step of a renewal", "kind", store.Noun(key.Kind), "id", key.ID, "error", err)
	}
}

// step does what is due for one job or secret. It returns when to look again, or 0 if only a change
// of the record can make a step due.
func (l *loop) step(ctx context.Context, key store.Key) (next int64, err error) {
	v, now := l.wholeState(), l.now()
	s, due := v.Service(key.ID), secretDue(v, v.Secret(key.ID))
	waited := l.waits[key]
	delete(l.waits, key)
	if s.GetRounds().GetOpen() != 0 {
		return l.watchRound(ctx, v, key, now), nil
	} else if s.GetRounds() != nil {
		due, err = jobDue(s)
	}
	if err != nil || due == 0 || due > now {
		return due, err
	}
	// A removed manager could open a value that is sealed before its keys are replaced.
	if (s == nil || s.Spec.Task.Makes != nil) && secrets.EvictionPending(v) {
		return now + int64(pollMax), nil
	}
	if s == nil {
		ops, err := secrets.Renew(l.server, v, v.Secret(key.ID), nil)
		if err != nil {
			return 0, err
		}
		return 0, l.propose(ctx, "rotate secret", ops)
	}
	// After an ordinary round, a stolen value would no longer be current, but the outside system
	// would still accept it.
	if secrets.NeedsEviction(v)(s) {
		return 0, l.propose(ctx, "request round", []*api.Operation{evict(s)})
	}
	if s.Rounds.VolumeRestored {
		return 0, l.propose(ctx, "request round", []*api.Operation{request(s, api.RoundCause_ROUND_CAUSE_RESTORE)})
	}
	if len(holders(v, s, now, l.ready)) > 0 {
		if l.waits[key] = waited; waited == 0 {
			l.waits[key] = now
		}
		return poll(l.waits[key], now, heldPollMax), nil
	}
	ops, err := begin(l.server, v, s)
	if err != nil {
		return 0, err
	}
	action := ""
	if s.Spec.Task.Makes != nil {
		action = "begin round"
	}
	return 0, l.propose(ctx, action, ops)
}

func (l *loop) ready(nodeID string) bool {
	return l.server.Cluster.NodeStates([]string{nodeID})[0].GetLiveness() == api.Liveness_LIVENESS_READY
}

// poll returns when to look again at something that has been awaited since the given time.
func poll(since, now int64, most time.Duration) int64 {
	return now + int64(min(max(time.Duration(now-since)/10, pollMin), most))
}

// watchRound starts to collect the values once a maker's task is complete. The orchestrator ends
// the rounds that have no values to collect. watchRound returns when to look again.
func (l *loop) watchRound(ctx context.Context, v *store.View, key store.Key, now int64) int64 {
	s := v.Service(key.ID)
	if s.Spec.Task.Makes == nil {
		return 0
	}
	if t := completed(v, s); t != nil && !secrets.EvictionPending(v) {
		l.busy[key] = true
		l.workers.Go(func() { // A slow node must delay no other job.
			if err := l.commit(ctx, t); err != nil {
				l.warn(ctx, key, err)
				warden.Sleep(ctx, pollMax)
			}
			select {
			case l.done <- key:
			case <-ctx.Done():
			}
		})
	}
	return poll(s.Rounds.BegunNs, now, pollMax)
}

// commit collects the values of a complete task, and ends the round. After an error the round is
// still open, and the attempt can be repeated.
func (l *loop) commit(ctx context.Context, t *api.Task) error {
	reply, err := l.collect(ctx, t.NodeId, &api.CollectRequest{TaskId: t.Id})
	defer reply.Wipe()
	v := l.wholeState()
	s := v.Service(t.ServiceId)
	switch {
	case !s.InRound(t) || s.Spec.Task.Makes == nil || secrets.EvictionPending(v):
		return nil
	case secrets.NeedsEviction(v)(s):
		return l.propose(ctx, "request round", []*api.Operation{evict(s)})
	case warden.CodeOf(err) == warden.CodeNotFound:
		err = warden.Errorf(warden.CodeNotFound, "", "the node has lost the values before the managers could collect them")
	case err == nil:
		var ops []*api.Operation
		if ops, err = finish(l.server, v, s, t, reply); err == nil {
			err = l.propose(ctx, "finish round", ops)
		}
	}
	switch warden.CodeOf(err) {
	case warden.CodeInvalid, warden.CodeTooLarge, warden.CodeNotFound, warden.CodeDenied, warden.CodeWrongZone, warden.CodeUnsupported:
		return l.propose(ctx, "fail round", []*api.Operation{fail(s, warden.Wrap("task "+t.Name(), err))})
	}
	return err
}

func (l *loop) propose(ctx context.Context, action string, ops []*api.Operation) error {
	ctx, cancel := context.WithTimeout(ctx, proposeFor)
	defer cancel()
	// The store uses this actor to tell a renewal from an operator's rotation.
	_, err := l.server.Store.Propose(ctx, store.NamedCommand(action, store.System("renewal", l.server.NodeID), ops...))
	return err
}
