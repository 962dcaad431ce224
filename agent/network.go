package agent

import (
	"context"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/internal/chans"
)

// Network connects the tasks of this node to their networks. The client of the network process
// (package network/plane) implements it. Implementations are safe for concurrent use, and return
// CodeUnavailable if the network process does not answer.
type Network interface {
	// Feed forwards a manager's network sets to the process, and the acknowledgements back. The
	// first acknowledgement describes the state that the process already has for each scope. Feed
	// returns nil when the manager ends the stream. After an error, the manager has to start a new
	// stream.
	Feed(manager grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error
	// Attach connects the task. netns is the path of its network namespace. When Attach returns,
	// the task can make and accept connections, and the network state is at least as new as the
	// task's record. Attach is idempotent.
	Attach(ctx context.Context, task *api.Task, netns string) error
	// Detach disconnects a task. It is no error if the task is not attached.
	Detach(ctx context.Context, taskID string) error
	// Drain returns once a stopping task has received no new connection for a while. An error means
	// that this cannot be determined.
	Drain(ctx context.Context, taskID string) error
	// Watch calls f with the status of the process until ctx ends, one call at a time. The first
	// call has the full status, and later calls have changes. A status without a version means that
	// the process is not running. The next call then has the full status of a new process, which
	// may not know the tasks.
	Watch(ctx context.Context, f func(*api.PlaneStatus))
	// Check returns the problems that the process finds.
	Check(ctx context.Context, req *api.CheckNetworkRequest) (*api.CheckNetworkReply, error)
}

// Timeouts for tasks that are connected to the network.
const (
	// drainTime is the minimum time between the order to stop a task and the stop signal. By then,
	// other nodes have stopped sending new connections to the task.
	drainTime = 500 * time.Millisecond
	// drainMax is the maximum of that time. It applies if new connections keep coming because some
	// node learns of the stop late. A shorter grace period lowers the maximum.
	drainMax = 5 * time.Second
	// statusWait is how long the agent waits for the first network status, which tells it which
	// tasks are ready.
	statusWait = 3 * time.Second
	// detachTime is the timeout for disconnecting a task.
	detachTime = 15 * time.Second
)

// feeding is the stream of network sets that is being forwarded to the network process. There is at
// most one at a time.
type feeding struct {
	session *session
	cancel  context.CancelFunc
	done    chan struct{} // closed when the stream has ended
}

// Network forwards the network state from the manager to the network process. Only the stream of
// the newest session is forwarded. It permanently ends the stream of any older session.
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
	checked := &checkedSets{BidiStreamingServer: stream, ctx: ctx, zone: s.zone}
	err := s.a.cfg.Network.Feed(checked)
	if refused := checked.refused.Load(); refused != nil {
		s.a.cfg.Logger.Error("refused network state", "manager_id", s.manager, "error", *refused)
		return warden.Wrap(op, *refused)
	}
	if chans.IsClosed(s.over) {
		return nil
	}
	return warden.Wrap(op, err)
}

// feed ends the stream that is being forwarded, and makes f the forwarded stream. It returns false
// if the existing stream belongs to a newer session, or if ctx ends.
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

// checkedSets wraps a manager's stream and lets only sets for this node's zone through.
type checkedSets struct {
	grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]
	ctx  context.Context // ends when forwarding must stop
	zone string

	refused atomic.Pointer[error] // why a set was refused, or nil if no set was refused
}

// Context returns a context that ends when forwarding must stop.
func (c *checkedSets) Context() context.Context { return c.ctx }

// Recv returns the next set, or the stream's error. For a set of another zone it returns
// CodeWrongZone, which ends the stream.
func (c *checkedSets) Recv() (*api.NetworkSet, error) {
	set, err := c.BidiStreamingServer.Recv()
	if err != nil {
		return nil, err
	}
	if zone := set.GetSettings().GetZone(); set.GetSettings() != nil && zone != c.zone {
		err := warden.Errorf(warden.CodeWrongZone, "", "the set is for zone %q, but this node's certificate names zone %q",
			warden.Clip(zone), c.zone)
		c.refused.Store(&err)
		return nil, err
	}
	return set, nil
}

// CheckNetwork looks for problems of the node's network, in general or on the path from one of its
// tasks to an address.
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

// describe returns the description of this node, with the reports of its network and its guard.
func (a *Agent) describe() *api.NodeDescription {
	d, troubles := a.cfg.Describe(), a.logTroubles()
	if a.cfg.Network == nil && a.cfg.Guard == nil && troubles == nil {
		return d
	}
	d = api.Shallow(d)
	d.LogTroubles = troubles
	a.mu.Lock()
	defer a.mu.Unlock()
	if d.Guard = a.guardReport(); a.cfg.Network != nil {
		d.Network = a.connection
	}
	return d
}

// watchNetwork starts a goroutine that follows the status of the network until ctx ends. It waits
// up to statusWait for the first status, because without that status the agent would report ready
// tasks as not ready.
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
	select {
	case <-first:
	case <-time.After(statusWait):
	case <-ctx.Done():
	}
}

// connected applies a status from the network process. If the process is new, connected attaches
// the running tasks again and detaches the ended ones.
func (a *Agent) connected(ctx context.Context, s *api.PlaneStatus) {
	var gone []string
	a.mu.Lock()
	if r := s.GetReport(); r != nil {
		a.connection = &api.NetworkReport{Keys: r.GetKeys(), Tunnel: r.GetTunnel(), Trouble: OneLine(r.GetTrouble()), Ips: r.GetIps(),
			Withheld: r.GetWithheld(), Families: r.GetFamilies()}
		for _, f := range r.GetFindings() {
			a.connection.Findings = append(a.connection.Findings,
				&api.NetworkFinding{Class: f.GetClass(), Text: OneLine(f.GetText()), Hint: OneLine(f.GetHint()), PeerId: f.GetPeerId()})
		}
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
		return // an ended task is already being detached by its own goroutine
	}
	for _, id := range gone {
		if err := a.cfg.Network.Detach(ctx, id); err != nil && ctx.Err() == nil {
			a.cfg.Logger.Error("failed to disconnect an ended task from the network", "task_id", id, "error", err)
		}
	}
}

// OneLine replaces the control characters in s with spaces, drops invalid UTF-8, and truncates the
// result to warden.LabelValueMax. Managers refuse a node's whole description if it contains a
// control character.
func OneLine(s string) string {
	s = strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(s, ""))
	return warden.Cut(s, warden.LabelValueMax)
}

// checkNetwork refuses a task that cannot have the network it asks for. Errors: CodeInvalid;
// CodeUnsupported if this node has no networks.
func (t *task) checkNetwork(record *api.Task, zone api.HostNetworkRules) error {
	switch {
	case api.RefusesHostNetwork(warden.ApplyVersion, zone, record.GetServiceName(), record.GetSpec()):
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

// attachAgain connects a running task to a network process that may not know it. The caller holds
// mu.
func (a *Agent) attachAgain(t *task) {
	if a.cfg.Network == nil || a.life == nil || t.exec == nil || !t.record.GetSpec().OwnNetwork() || t.record.GetAddress() == "" || t.status.GetState().Ended() {
		return
	}
	t.attached, t.plane = true, a.planes
	life, record, exec := a.life, t.record, t.exec
	// The record, and the status of an adopted task, may date from before the task became ready.
	if t.listening.GetReady() {
		record = api.Shallow(record)
		record.Status = api.Shallow(t.status)
		record.Status.Ready = true
	}
	a.lives.Go(func() { // ends on success, or when life or the task ends
		t.insist(life, "reconnecting a task to the network", func() error {
			netns := exec.Netns()
			if netns == "" || t.ended() {
				return nil
			}
			err := a.cfg.Network.Attach(life, record, netns)
			if t.ended() {
				t.detach(life) // the task may have been detached before Attach finished
				return nil
			}
			return err
		})
	})
}

// detach disconnects the task. It does nothing while the node is leaving the cluster, because the
// whole network is then removed.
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

// drain waits until a connected task gets no new connections. It does not wait if the task ends, or
// if the node leaves the cluster.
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
		_ = t.a.cfg.Network.Drain(ctx, t.id) // after an error, only drainTime is waited for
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

// setReady stores the network's report on the task's ports, and reports any change to the managers.
// The caller holds Agent.mu.
func (t *task) setReady(r *api.TaskReady) {
	t.listening = r
	t.retell()
}

// silence returns a message that lists the published ports on which the task does not listen, or ""
// if there are none. The caller holds Agent.mu.
func (t *task) silence() string {
	if len(t.listening.GetSilent()) == 0 {
		return ""
	}
	var causes []string
	onlyIPv6 := t.listening.GetOnlyIpv6()
	if len(onlyIPv6) > 0 {
		causes = append(causes, "the program listens on "+api.PortsText(onlyIPv6)+" only over IPv6, but must listen on IPv4 too")
	}
	if closed := api.PortsWithout(t.listening.GetSilent(), onlyIPv6); len(closed) > 0 {
		causes = append(causes, api.SilenceText(closed))
	}
	text := strings.Join(causes, "; ")
	if t.listening.GetAwaited() && t.health.State == executor.HealthUnchecked {
		text += "; the task gets no connections until it listens on the same ports as the other tasks of its service"
	}
	return reportable(text)
}
