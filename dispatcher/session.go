package dispatcher

import (
	"cmp"
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"warden"
	"warden/api"
	"warden/internal/chans"
	"warden/internal/fairshare"
)

// Timeouts and limits of a session. No other package depends on them.
const (
	ackTimeout     = 30 * time.Second       // from sending a set to its acknowledgement
	evictTimeout   = time.Second            // for the Evict call
	holdPeriod     = 250 * time.Millisecond // polling interval while the lease is lost
	repeatsMax     = 2 * warden.AssignTasksMax
	installTimeout = 30 * time.Second
	redialTimeout  = 10 * time.Second // for a node to reconnect after a renewal
)

// session is the session with one node. Its only permanent goroutine is Serve, which receives the
// node's messages. The heartbeat runs on a timer. Sending an assignment and renewing the leaf each
// use a temporary goroutine.
type session struct {
	d      *Dispatcher
	id     string
	peer   Peer
	link   *link
	client api.SessionClient
	end    context.CancelCauseFunc // ends the session; the first error wins
	ctx    context.Context         // ends with the session; routes calls over link
	pusher *pusher                 // nil if RenewOnly; one goroutine at a time uses it

	readers fairshare.Limit // each operator's share of logs

	logs      atomic.Int64  // number of logs being read
	execs     atomic.Int64  // number of commands being run
	attaches  atomic.Int64  // number of attached clients
	mayExec   atomic.Bool   // the node has its tasks, and a task policy that allows exec
	noStrays  atomic.Bool   // see api.WatchReply.NoStrays
	renewKick chan struct{} // capacity 1; tells renew that the store has changed
	warned    warnings      // used only by the goroutine that receives answers

	identity atomic.Pointer[api.IdentityState] // nil while no task of the node has an identity

	replacesKey atomic.Bool // checkClearKey has granted a renewal; never reset

	mu          sync.Mutex // guards the fields below; never held across I/O
	seen        time.Time  // time of the last answer; zero before the first
	skew        time.Duration
	description *api.NodeDescription // last valid description from the node
	volumes     []*api.ClaimedVolume // all volumes that this description has named
	stored      bool                 // the record shows description and peer.IP
	// the record is current, except for a taken host name
	nameTaken bool
	doubted   bool                       // the record has STRAYS_ON_NODE
	told      map[string]*api.TaskReport // newest accepted report, by task ID
	// a raft index at which the store showed all of told, or 0
	confirmed  uint64
	flips      map[string]int // readiness changes since repeat, by task ID
	asked      time.Time      // when the unanswered heartbeat was sent, or zero
	leaving    bool           // the node is about to leave the cluster
	left       bool           // the node has left and runs no tasks
	over       bool           // no more goroutines are started
	loops      sync.WaitGroup // goroutines started by spawn
	feeding    bool           // feed has started; never reset
	pushing    bool           // a goroutine is updating the assignment
	again      bool           // that goroutine must check the store again
	renewing   bool           // renew has started; never reset
	renewError string         // why the last renewal failed
	wiping     bool           // a goroutine is wiping the node for a zone move
	due        *time.Timer    // calls checkRenewal; nil until it is first set
}

// Serve runs one session over conn, closes conn, and returns why the session ended. The error is:
//   - the cause of ctx, if ctx ended;
//   - CodeUnavailable, if the node closed the connection;
//   - CodeTimeout, if the node stopped answering;
//   - CodeLimited, CodeInvalid or CodeTooLarge, if the node broke the protocol;
//   - CodeConflict, if a newer session of the node replaced this one.
//
// If the cause of ctx has the code CodeEvicted, the node is sent one Evict before the connection
// closes.
func (d *Dispatcher) Serve(ctx context.Context, conn net.Conn, p Peer) error {
	op := "serving node " + p.NodeID
	outer := ctx
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	w := &watched{Conn: conn, closed: func() { end(warden.Errorf(warden.CodeUnavailable, op, "the node closed the session")) }}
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
		return warden.Recode(warden.CodeEvicted, op, cmp.Or(err, errors.New("the node was removed")))
	}

	s := &session{d: d, id: warden.NewID(), peer: p, link: link, client: client, ctx: ctx, end: end, renewKick: make(chan struct{}, 1),
		told: map[string]*api.TaskReport{}, flips: map[string]int{},
		readers: fairshare.Limit{Each: logsPerReader, Total: logsOfReaders}}
	if !p.RenewOnly {
		s.pusher = &pusher{s: s, have: newHolding()}
	}
	defer d.unregister(s)
	d.cfg.Logger.Info("opened session", "node_id", p.NodeID, "session_id", s.id, "ip", p.IP, "renew_only", p.RenewOnly)

	if err := s.run(ctx); err != nil {
		end(err)
	}
	<-ctx.Done()
	s.stop() // Stop first, so that Evict is the last message to the node.
	cause := context.Cause(ctx)
	// Check the caller's context and not cause. cause may be an error from the node, which can
	// carry any code.
	if warden.CodeOf(context.Cause(outer)) == warden.CodeEvicted {
		if err := d.evict(context.WithoutCancel(ctx), client, p); err != nil {
			d.cfg.Logger.Warn("could not tell the removed node that it was removed", "node_id", p.NodeID, "error", err)
		}
	}
	w.Close()
	d.cfg.Logger.Info("closed session", "node_id", p.NodeID, "session_id", s.id, "error", cause)
	return warden.Wrap(op, cause)
}

// run asks the node for its description, and then receives the node's messages until the session
// ends.
func (s *session) run(ctx context.Context) error {
	if err := s.describe(ctx); err != nil {
		return err
	}
	s.d.register(s) // The previous session serves the node until this one has answered.
	if s.peer.Up != nil {
		s.peer.Up()
	}
	s.checkRecord()
	s.checkRenewal()
	if s.peer.RenewOnly {
		return s.describeOn(ctx)
	}
	s.checkClearKey()
	s.push()
	return s.watch(ctx)
}

// spawn runs f in a goroutine, unless the session is over. An error from f ends the session. The
// caller holds mu.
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

// stop waits for all goroutines that spawn has started. The session's context has already ended.
func (s *session) stop() {
	s.mu.Lock()
	s.over = true
	if s.due != nil {
		s.due.Stop()
	}
	s.mu.Unlock()
	s.loops.Wait()
}

// evict sends the node one Evict. A timeout is not an error, because the node may need longer than
// evictTimeout to wipe itself, and its answer is not needed.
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

// kick tells the session about a change in the store that affects the node's tasks. If record is
// set, the node's record or the cluster's record has changed too. kick never blocks.
func (s *session) kick(record bool) {
	s.push()
	if record {
		s.checkRecord()
		s.checkRenewal()
		chans.Notify(s.renewKick)
	}
}

// push brings the node's assignment up to date with the store, in a goroutine that ends when
// nothing is left to send. The first call also starts to send the network state. push does
// nothing before the node has sent its description, or while the cluster is held.
func (s *session) push() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pusher == nil || s.seen.IsZero() {
		return
	}
	// A hold begins only while no manager runs, so one check that passes is enough.
	if !s.feeding {
		if s.d.cfg.Store.View().Held() {
			return
		}
		s.feeding = true
		s.spawn(s.feed)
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

// checkRenewal starts the renewal of the leaf if the renewal is due. Otherwise it sets a timer to
// check again at the due time.
func (s *session) checkRenewal() {
	v := s.d.cfg.Store.View()
	node, cluster := v.Node(s.peer.NodeID), v.Cluster()
	if node == nil || cluster == nil { // The door will close this connection.
		return
	}
	now := time.Now()
	// An approval changes the record, which triggers another check.
	if NeedsApproval(node, s.peer, now) {
		return
	}
	at, _ := s.renewAt(node, cluster, now)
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

// watch receives the states of the node's tasks and the node's answers to heartbeats. It ends the
// session if the node sends too many reports that contain nothing new.
func (s *session) watch(ctx context.Context) error {
	const op = "watching tasks"
	stream, err := s.client.Watch(ctx, recvMax(reportMessageMax))
	if err != nil {
		return warden.Wrap(op, api.FromError(err))
	}
	// The first message opens the stream. If Send fails, Recv reports the cause.
	if err := stream.Send(&api.WatchRequest{}); err != nil {
		_, err = stream.Recv()
		return warden.Wrap(op, cutShort(err))
	}
	renew, quiet := s.beat(stream)
	defer quiet()
	repeats, since := 0, time.Now()
	for {
		reply, err := stream.Recv()
		if err != nil {
			return warden.Wrap(op, cutShort(err))
		}
		if value := reply.GetLeaseNonce(); value != 0 {
			s.d.nonces.put(s.peer.NodeID, nonce{value, renew})
		}
		news := s.news(reply.GetReports())
		s.d.reports.add(s.peer.NodeID, news...)
		wasted := len(reply.GetReports()) - len(news)
		if told := s.part(ctx, reply); told && reply.GetLeft() {
			quiet()
			stream.CloseSend() // This tells the node that it may go. The node then ends the stream.
			continue
		}
		switch asked := s.waits(); {
		case reply.GetTimeNs() != 0 && !asked.IsZero():
			s.noStrays.Store(reply.GetNoStrays())
			s.answered(asked, reply.GetTimeNs(), reply.GetDescription())
			s.checkClearKey()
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

// part handles the node's announcement that it is leaving or has left the cluster, and informs the
// leader at once. It returns true if the announcement was new and the leader has received it.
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

// hold waits until this manager may send to nodes, or until ctx ends. The caller must check ctx
// afterwards.
func (s *session) hold(ctx context.Context) {
	for ctx.Err() == nil && !s.d.cfg.MayPush() {
		warden.Sleep(ctx, holdPeriod)
	}
}
