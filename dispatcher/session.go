package dispatcher

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"warden"
	"warden/api"
)

// Times of a session that nothing else depends on.
const (
	ackTimeout     = 30 * time.Second       // from sending a set to its acknowledgement
	evictTimeout   = time.Second            // for the one Evict
	holdPeriod     = 250 * time.Millisecond // how often a session without the lease looks again
	repeatsMax     = 2 * warden.AssignTasksMax
	installTimeout = 30 * time.Second
	redialTimeout  = 10 * time.Second // how long an installed node may take to close the session
)

// session is one node's. Serve is its one lasting goroutine, which takes what the node says; its heartbeat is a timer, and
// what has to be sent, or renewed, has a goroutine for as long as that takes.
type session struct {
	d      *Dispatcher
	id     string
	peer   Peer
	link   *link
	client api.SessionClient
	end    context.CancelCauseFunc // ends the session with this error; the first counts
	ctx    context.Context         // until it ends; its calls go over link
	pusher *pusher                 // nil where RenewOnly; used by one goroutine at a time

	logs      atomic.Int64  // that are being read
	renewKick chan struct{} // capacity 1: something in the store has changed, for a renewal that is under way
	warned    warnings      // used by the goroutine that takes answers

	mu          sync.Mutex // guards the fields below; held for access only
	seen        time.Time  // last answer; zero before the first
	skew        time.Duration
	description *api.NodeDescription       // as last given and within bounds
	stored      bool                       // the node's record says so, and at which address it was seen
	told        map[string]*api.TaskReport // the newest state taken of each task of the node
	flips       map[string]int             // how often each task has said anew whether it takes connections, since repeat
	asked       time.Time                  // when the heartbeat went out that is not answered yet; zero: none
	leaving     bool                       // the node is about to leave the cluster
	left        bool                       // and has: nothing runs on it any more
	over        bool                       // no more goroutines are started
	loops       sync.WaitGroup             // what runs beside Serve
	pushing     bool                       // a goroutine brings the assignment up to date
	again       bool                       // … and looks at the store once more before it ends
	renewing    bool                       // a goroutine renews the leaf, until the session's end
	renewError  string                     // why that failed last
	wiping      bool                       // a goroutine waits until the node is wiped, which is to move to another zone
	due         *time.Timer                // looks whether the leaf is to be renewed; nil before the first look
}

// Serve runs one session over conn, which it closes, until conn or ctx ends, a newer session of the node replaces it, or the
// node breaks the protocol; it returns why. Where the cause of ctx's end has the code CodeEvicted, the node is sent one
// Evict before the connection closes. Errors: the cause of ctx; CodeUnavailable where the node closed; CodeTimeout where it
// fell silent; CodeLimited, CodeInvalid, CodeTooLarge where it misbehaved; CodeConflict where it was replaced.
func (d *Dispatcher) Serve(ctx context.Context, conn net.Conn, p Peer) error {
	op := "serving node " + p.NodeID
	outer := ctx
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	w := watch(conn, func() { end(warden.Errorf(warden.CodeUnavailable, op, "the node closed the session")) })
	defer w.Close()
	links, release, err := d.useLinks()
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	defer release()
	client := api.NewSessionClient(links.cc)
	patience := warden.HeartbeatMissed
	if p.Tombstone != nil {
		patience = evictTimeout
	}
	opening, cancel := context.WithTimeoutCause(ctx, patience, warden.Errorf(warden.CodeTimeout, op, "the node does not speak HTTP/2"))
	link, err := links.open(opening, w)
	cancel()
	if err != nil {
		return warden.Wrap(op, err)
	}
	defer link.close()
	ctx = link.with(ctx)
	if p.Tombstone != nil {
		err := d.evict(ctx, client, p)
		return warden.Recode(warden.CodeEvicted, op, cmpErr(err, errors.New("the node was removed")))
	}

	s := &session{d: d, id: warden.NewID(), peer: p, link: link, client: client, ctx: ctx, end: end, renewKick: make(chan struct{}, 1),
		told: map[string]*api.TaskReport{}, flips: map[string]int{}}
	if !p.RenewOnly {
		s.pusher = newPusher(s)
	}
	defer d.unregister(s)
	d.cfg.Logger.Info("opened session", "node_id", p.NodeID, "session_id", s.id, "ip", p.IP, "renew_only", p.RenewOnly)

	if err := s.run(ctx); err != nil {
		end(err)
	}
	<-ctx.Done()
	s.stop() // first: an Evict is the last that the node gets
	cause := context.Cause(ctx)
	if warden.CodeOf(context.Cause(outer)) == warden.CodeEvicted { // not cause: a node's error has whatever code the node likes
		if err := d.evict(context.WithoutCancel(ctx), client, p); err != nil {
			d.cfg.Logger.Warn("could not tell the removed node that it was removed", "node_id", p.NodeID, "error", err)
		}
	}
	w.Close()
	d.cfg.Logger.Info("closed session", "node_id", p.NodeID, "session_id", s.id, "error", cause)
	return warden.Wrap(op, cause)
}

// run asks the node what it is and then takes what it says, until the session ends.
func (s *session) run(ctx context.Context) error {
	if err := s.describe(ctx); err != nil {
		return err
	}
	s.d.register(s) // only now: the session that it replaces served the node until here
	if s.peer.Up != nil {
		s.peer.Up()
	}
	s.checkRecord()
	s.checkRenewal()
	if s.peer.RenewOnly {
		return s.describeOn(ctx)
	}
	s.push()
	s.mu.Lock()
	s.spawn(s.feed)
	s.mu.Unlock()
	return s.watch(ctx)
}

// spawn runs f beside Serve, unless the session is over; an error of f ends it. Called with mu held.
func (s *session) spawn(f func(context.Context) error) {
	if s.over {
		return
	}
	s.loops.Go(func() { // ends with the session's context at the latest
		if err := f(s.ctx); err != nil {
			s.end(err)
		}
	})
}

// stop waits for all that runs beside Serve. The session's context has ended.
func (s *session) stop() {
	s.mu.Lock()
	s.over = true
	if s.due != nil {
		s.due.Stop()
	}
	s.mu.Unlock()
	s.loops.Wait()
}

// evict sends the node its one Evict. The node may take longer than evictTimeout to do as told: its answer is not needed.
func (d *Dispatcher) evict(ctx context.Context, client api.SessionClient, p Peer) error {
	ctx, cancel := context.WithTimeout(ctx, evictTimeout)
	defer cancel()
	v := d.cfg.Store.View()
	tombstone := p.Tombstone
	if tombstone == nil {
		tombstone = v.Tombstone(p.NodeID)
	}
	req := &api.EvictRequest{NodeId: p.NodeID, Index: v.Index(), TimeNs: time.Now().UnixNano()}
	if tombstone != nil {
		req.Index, req.TimeNs = tombstone.GetMeta().GetIndex(), tombstone.GetRemovedNs()
	}
	_, err := client.Evict(ctx, req)
	if err == nil || ctx.Err() != nil {
		d.cfg.Logger.Info("sent eviction order", "node_id", p.NodeID, "index", req.GetIndex(), "answered", err == nil)
		return nil
	}
	return api.FromError(err)
}

// kick says that something in the store has changed which concerns the node's tasks, or, where record is set, its record or
// the cluster's. Never blocks.
func (s *session) kick(record bool) {
	s.push()
	if record {
		s.checkRecord()
		s.checkRenewal()
		select {
		case s.renewKick <- struct{}{}:
		default:
		}
	}
}

// push brings the node's assignment up to date with the store, in a goroutine of its own while there is something to do. Before
// the node has said what it is there is nothing to do.
func (s *session) push() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pusher == nil || s.seen.IsZero() {
		return
	}
	if s.pushing {
		s.again = true
		return
	}
	s.pushing = true
	s.spawn(func(ctx context.Context) error {
		for {
			if err := s.pusher.run(ctx); err != nil {
				return err
			}
			s.mu.Lock()
			if !s.again {
				s.pushing = false
				s.mu.Unlock()
				return nil
			}
			s.again = false
			s.mu.Unlock()
		}
	})
}

// checkRenewal starts the renewal of the leaf where it is due, and sees to it that it is looked at again when it will be.
func (s *session) checkRenewal() {
	v := s.d.cfg.Store.View()
	node, cluster := v.Node(s.peer.NodeID), v.Cluster()
	if node == nil || cluster == nil { // whoever judges connections closes this one
		return
	}
	now := time.Now()
	if NeedsApproval(node, s.peer, now) { // its record changes with the approval
		return
	}
	at, _ := RenewAt(node, cluster, s.peer, now)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.over || s.renewing || s.seen.IsZero():
	case !at.After(now):
		s.renewing = true
		s.spawn(s.renew)
	case s.due == nil:
		s.due = time.AfterFunc(at.Sub(now), s.checkRenewal)
	default:
		s.due.Reset(at.Sub(now))
	}
}

// watch takes the states of the node's tasks and its answers to the heartbeat. A node that keeps on repeating itself is cut
// off.
func (s *session) watch(ctx context.Context) error {
	const op = "watching tasks"
	stream, err := s.client.Watch(ctx, recvMax(reportMessageMax))
	if err != nil {
		return warden.Wrap(op, api.FromError(err))
	}
	if err := stream.Send(&api.WatchRequest{}); err != nil { // opens it; Recv says why it failed
		_, err = stream.Recv()
		_, err = ended(err)
		return warden.Wrap(op, cmpErr(err, warden.Errorf(warden.CodeUnavailable, "", "the node ended the stream")))
	}
	quiet := s.beat(stream)
	defer quiet()
	repeats, since := 0, time.Now()
	for {
		reply, err := stream.Recv()
		if done, err := ended(err); done {
			return warden.Wrap(op, cmpErr(err, warden.Errorf(warden.CodeUnavailable, "", "the node ended the stream")))
		}
		wasted := len(reply.GetReports()) - s.d.reports.addAll(s.peer.NodeID, s.news(reply.GetReports()))
		if told := s.part(ctx, reply); told && reply.GetLeft() {
			quiet()
			stream.CloseSend() // the node may go: it ends the stream, and Recv says so
			continue
		}
		switch asked := s.waits(); {
		case reply.GetTimeNs() != 0 && !asked.IsZero():
			s.answered(asked, reply.GetTimeNs(), reply.GetDescription())
		case len(reply.GetReports()) == 0:
			wasted = 1
		}
		if wasted == 0 {
			continue
		}
		if now := time.Now(); now.Sub(since) > warden.HeartbeatMissed {
			repeats, since = 0, now
		}
		if repeats += wasted; repeats > repeatsMax {
			return warden.Errorf(warden.CodeLimited, op, "the node sent more than %d reports without a change in %s", repeatsMax, warden.HeartbeatMissed)
		}
	}
}

// part takes the node's word that it leaves the cluster, and has the leader told at once. It reports whether the leader knows.
func (s *session) part(ctx context.Context, reply *api.WatchReply) bool {
	s.mu.Lock()
	news := reply.GetLeaving() && !s.leaving || reply.GetLeft() && !s.left
	s.leaving, s.left = s.leaving || reply.GetLeaving(), s.left || reply.GetLeft()
	s.mu.Unlock()
	if !news {
		return false
	}
	err := s.d.cfg.Parting(ctx)
	s.d.cfg.Logger.Info("node is leaving the cluster", "node_id", s.peer.NodeID, "left", reply.GetLeft(), "leader_knows", err == nil)
	return err == nil
}

// hold waits until this manager may push to nodes. Errors: nil where ctx ended; the caller looks.
func (s *session) hold(ctx context.Context) {
	for ctx.Err() == nil && !s.d.cfg.MayPush() {
		warden.Sleep(ctx, holdPeriod)
	}
}

func cmpErr(err, otherwise error) error {
	if err != nil {
		return err
	}
	return otherwise
}
