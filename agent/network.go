package agent

import (
	"context"
	"net/netip"
	"strings"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/executor"
)

// Network connects the tasks of this node. The client of the network process implements it (package network/plane). Safe for concurrent use. Errors
// have CodeUnavailable if the network process does not answer.
type Network interface {
	// Feed passes the sets of a manager on, and the acknowledgements back. The first acknowledgement says what the process has of each scope. Feed
	// returns nil when the manager ends the stream. After an error, the manager has to start a new stream.
	Feed(manager grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error
	// Attach connects the task. netns is a path that opens its network namespace. When Attach returns, the task can make and take connections, and the
	// network state is at least as new as the record of the task. Attaching a task again changes nothing.
	Attach(ctx context.Context, task *api.Task, netns string) error
	// Detach disconnects a task. It is no error if the task is not attached.
	Detach(ctx context.Context, taskID string) error
	// Drain returns when a stopping task has got no new connection for a while. An error means that nobody can tell.
	Drain(ctx context.Context, taskID string) error
	// Watch calls f with the status of the process, one call at a time: first with the whole status, then with each change, until ctx ends. A status
	// without a version means that the process does not run. Then the whole status of a new process follows, which may not know the tasks.
	Watch(ctx context.Context, f func(*api.PlaneStatus))
	// Check returns the problems that the process finds.
	Check(ctx context.Context, req *api.CheckNetworkRequest) (*api.CheckNetworkReply, error)
}

// Times of a connected task.
const (
	drainTime  = 500 * time.Millisecond // from the order to stop to the signal, at least: by then, other nodes send it nothing new
	drainMax   = 5 * time.Second        // … and at most, if new connections still come because a node learns late. Never longer than the grace period
	statusWait = 3 * time.Second        // for the first status of the network: managers then learn which tasks are ready
	detachTime = 15 * time.Second       // to disconnect a task
)

// feeding is the stream of network sets that is passed on. There is only one.
type feeding struct {
	session *session
	cancel  context.CancelFunc
	done    chan struct{} // closed when it has ended
}

// Network passes the network state from the manager on to the network process. Only the stream of the newest session is passed on; it ends the stream
// of an older session for good.
func (s *session) Network(stream grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error {
	const op = "receiving the network state"
	if s.a.cfg.Network == nil {
		return s.UnimplementedSessionServer.Network(stream)
	}
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	f := &feeding{session: s, cancel: cancel, done: make(chan struct{})}
	defer close(f.done)
	if !s.a.feed(ctx, f) {
		return warden.Errorf(warden.CodeUnavailable, op, "a newer session of this node has taken over")
	}
	defer s.a.fed(f)
	defer onClose(ctx, s.over, cancel)()
	defer cancel()
	checked := &checkedSets{BidiStreamingServer: stream, ctx: ctx, zone: s.zone, done: make(chan struct{})}
	err := s.a.cfg.Network.Feed(checked)
	if refused := checked.refusal(); refused != nil {
		s.a.cfg.Logger.Error("refused network state", "manager_id", s.manager, "error", refused)
		return warden.Wrap(op, refused)
	}
	select {
	case <-s.over:
		return nil
	default:
	}
	return warden.Wrap(op, err)
}

// feed makes f the stream that is passed on, after it has ended the one before. It returns false if that one is of a newer session, or if ctx ends.
func (a *Agent) feed(ctx context.Context, f *feeding) bool {
	for ctx.Err() == nil {
		a.mu.Lock()
		old := a.feeding
		if old == nil {
			a.feeding = f
			a.mu.Unlock()
			return true
		}
		a.mu.Unlock()
		if old.session.number > f.session.number {
			return false
		}
		old.cancel()
		select {
		case <-old.done:
		case <-ctx.Done():
		}
	}
	return false
}

// fed undoes feed.
func (a *Agent) fed(f *feeding) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.feeding == f {
		a.feeding = nil
	}
}

// checkedSets is a manager's stream of which only sets for this node's zone come through.
type checkedSets struct {
	grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]
	ctx  context.Context // ends when the stream is not to be passed on
	zone string

	done    chan struct{} // closed after refused was set
	refused error
}

// Context returns a context that ends when sets are not to be passed on any more.
func (c *checkedSets) Context() context.Context { return c.ctx }

// Recv returns the next set. Errors: those of the stream; CodeWrongZone for a set of another zone, which ends it.
func (c *checkedSets) Recv() (*api.NetworkSet, error) {
	set, err := c.BidiStreamingServer.Recv()
	if err != nil {
		return nil, err
	}
	if zone := set.GetSettings().GetZone(); set.GetSettings() != nil && zone != c.zone {
		c.refused = warden.Errorf(warden.CodeWrongZone, "", "the set is for zone %q, but this node's certificate names zone %q", warden.Clip(zone), c.zone)
		close(c.done)
		return nil, c.refused
	}
	return set, nil
}

// refusal returns why a set was refused; nil: none was.
func (c *checkedSets) refusal() error {
	select {
	case <-c.done:
		return c.refused
	default:
		return nil
	}
}

// CheckNetwork looks for problems of the node's network, in general or on the path from one of its tasks to an address.
func (s *session) CheckNetwork(ctx context.Context, req *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
	const op = "checking the network"
	if s.a.cfg.Network == nil {
		return s.UnimplementedSessionServer.CheckNetwork(ctx, req)
	}
	if _, err := netip.ParseAddr(req.GetAddress()); err != nil && req.GetAddress() != "" {
		return nil, warden.Errorf(warden.CodeInvalid, op, "%q is not an IP address", warden.Clip(req.GetAddress()))
	}
	if id := req.GetTaskId(); id != "" {
		s.a.mu.Lock()
		t := s.a.tasks[id]
		s.a.mu.Unlock()
		if t == nil {
			return nil, warden.Errorf(warden.CodeNotFound, op, "task %s is not on this node", warden.Clip(id))
		}
	}
	reply, err := s.a.cfg.Network.Check(ctx, req)
	return reply, warden.Wrap(op, err)
}

// describe returns the description of this node, with the report of its network.
func (a *Agent) describe() *api.NodeDescription {
	d := a.cfg.Describe()
	if a.cfg.Network == nil {
		return d
	}
	d = api.Shallow(d)
	a.mu.Lock()
	defer a.mu.Unlock()
	d.Network = a.connection
	return d
}

// watchNetwork follows the status of the network until ctx ends. It returns when it has the first status, at the latest after statusWait: without it,
// the agent would report ready tasks as not ready.
func (a *Agent) watchNetwork(ctx context.Context) {
	if a.cfg.Network == nil {
		return
	}
	first, known := make(chan struct{}), false
	a.lives.Go(func() { // ends with ctx
		a.cfg.Network.Watch(ctx, func(s *api.PlaneStatus) {
			a.connected(ctx, s)
			if !known {
				known = true
				close(first)
			}
		})
	})
	timer := time.NewTimer(statusWait)
	defer timer.Stop()
	select {
	case <-first:
	case <-timer.C:
	case <-ctx.Done():
	}
}

// connected takes over a status of the network.
func (a *Agent) connected(ctx context.Context, s *api.PlaneStatus) {
	var gone []string
	a.mu.Lock()
	if r := s.GetReport(); r != nil {
		a.connection = &api.NetworkReport{Keys: r.GetKeys(), Tunnel: r.GetTunnel(), Trouble: OneLine(r.GetTrouble()), Ips: r.GetIps()}
	}
	begins := s.GetVersion() != "" && !a.plane
	a.plane = s.GetVersion() != ""
	for _, r := range s.GetTasks() {
		t := a.tasks[r.GetTaskId()]
		if t == nil || t.status.GetState().Ended() {
			gone = append(gone, r.GetTaskId())
		} else {
			t.setReady(r)
		}
	}
	if begins {
		a.planes++
		for _, t := range a.tasks {
			a.attachAgain(t)
		}
	}
	a.mu.Unlock()
	if !begins {
		return // a task that ended is being taken out
	}
	for _, id := range gone {
		if err := a.cfg.Network.Detach(ctx, id); err != nil && ctx.Err() == nil {
			a.cfg.Logger.Error("failed to disconnect an ended task from the network", "task_id", id, "error", err)
		}
	}
}

// OneLine returns the text on one line, in bounds. Managers refuse the whole description of a node for a control character.
func OneLine(s string) string {
	s = strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(s, ""))
	return warden.Cut(s, warden.LabelValueMax)
}

// checkNetwork refuses a task that cannot have the network it asks for. Errors: CodeInvalid; CodeUnsupported if this node has no networks.
func (t *task) checkNetwork(record *api.Task) error {
	t.a.mu.Lock()
	forbidden := t.a.hostForbidden
	t.a.mu.Unlock()
	switch {
	case forbidden && record.GetSpec().SharesHostNetwork():
		return invalid("it asks for the host network, which zone %s forbids", record.GetSpec().GetZone())
	case !record.GetSpec().OwnNetwork():
		return nil
	case record.GetAddress() == "":
		return invalid("it needs a network namespace of its own, but has no address")
	case t.a.cfg.Network == nil:
		return warden.Errorf(warden.CodeUnsupported, "", "this node cannot connect tasks to networks")
	}
	return nil
}

// connect implements executor.Spec.Connect.
func (t *task) connect(ctx context.Context, netns string) error {
	t.a.mu.Lock()
	record, plane := t.record, t.a.planes
	t.attached, t.plane = true, plane
	t.a.mu.Unlock()
	return t.a.cfg.Network.Attach(ctx, record, netns)
}

// attachAgain connects a running task to a network process that may not know it. Called with mu held.
func (a *Agent) attachAgain(t *task) {
	if a.cfg.Network == nil || a.life == nil || t.exec == nil || !t.record.GetSpec().OwnNetwork() || t.record.GetAddress() == "" || t.status.GetState().Ended() {
		return
	}
	t.attached, t.plane = true, a.planes
	life, record, exec := a.life, t.record, t.exec
	if t.listening.GetReady() { // the record may be from before that, and the status of an adopted task, too
		record = api.Shallow(record)
		record.Status = api.Shallow(t.status)
		record.Status.Ready = true
	}
	a.lives.Go(func() { // ends with life, or with the task
		t.insist(life, "connecting task again", func() error {
			netns := exec.Netns()
			if netns == "" || t.ended() {
				return nil
			}
			err := a.cfg.Network.Attach(life, record, netns)
			if t.ended() {
				t.detach(life) // it may have ended, and been taken out, meanwhile
				return nil
			}
			return err
		})
	})
}

// detach disconnects the task. It does nothing if the node leaves the cluster, because then the whole network is removed.
func (t *task) detach(ctx context.Context) {
	t.a.mu.Lock()
	attached := t.attached && !t.a.closed
	t.a.mu.Unlock()
	if !attached {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, detachTime)
	defer cancel()
	if err := t.a.cfg.Network.Detach(ctx, t.id); err != nil {
		t.a.cfg.Logger.Error("failed to disconnect an ended task from the network", "task_id", t.id, "error", err)
		return
	}
	t.a.mu.Lock()
	t.attached = false
	t.a.mu.Unlock()
}

// drain waits until a connected task gets no new connections. It does not wait if the task ends, or if the node leaves the cluster.
func (t *task) drain(ctx context.Context, ended <-chan struct{}) {
	t.a.mu.Lock()
	waits := t.attached && !t.a.closed
	t.a.mu.Unlock()
	if !waits {
		return
	}
	least := time.NewTimer(drainTime)
	defer least.Stop()
	ctx, cancel := context.WithTimeout(ctx, max(drainTime, min(drainMax, t.patience())))
	defer cancel()
	quiet := make(chan time.Time)
	go func() { // ends with ctx
		defer close(quiet)
		_ = t.a.cfg.Network.Drain(ctx, t.id) // after an error, drainTime has to be enough
	}()
	for _, over := range []<-chan time.Time{quiet, least.C} {
		select {
		case <-over:
		case <-ended:
			return
		case <-ctx.Done():
			return
		}
	}
}

// setReady stores what the network says about the ports of the task, and reports a change.
// Called with mu held.
func (t *task) setReady(r *api.TaskReady) {
	t.listening = r
	t.retell()
}

// silence says on which published ports of the task nothing listens; "" if there is no such port.
// Called with mu held.
func (t *task) silence() string {
	if len(t.listening.GetSilent()) == 0 {
		return ""
	}
	text := api.SilenceText(t.listening.GetSilent())
	if t.listening.GetAwaited() && t.health.State == executor.HealthUnchecked {
		text += "; the task gets no connections until it listens on the same ports as the other tasks of its service"
	}
	return reportable(text)
}
