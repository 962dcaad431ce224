package agent

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/guard/ledger"
	"warden/internal/chans"
)

// callsMax limits the concurrent calls of a manager. It exceeds the number of logs, commands and
// attached clients that package dispatcher asks of one node at once, so that other calls always
// have room.
const callsMax = 1024

// windowSize is the flow control window of a stream, in bytes. It is large enough for an assignment
// set to arrive in a few round trips.
const windowSize = 1 << 20

// session is one connection to a manager, on which this node is the server. It is started and ended
// by Agent.serve.
type session struct {
	api.UnimplementedSessionServer
	a       *Agent
	manager string
	number  uint64 // a newer session has a higher number
	zone    string // the zone in this node's leaf
	since   time.Time
	charter *ledger.Receiver // used only on a guarded node

	silence *time.Timer            // fires silenceMax after the last heartbeat
	heardAt atomic.Int64           // the time of the last heartbeat, as a duration after since
	redial  atomic.Pointer[redial] // from the last heartbeat; nil before the first
	// over is closed by finish. The streams then return, the connection closes, and the node dials
	// again.
	over     chan struct{}
	overOnce sync.Once
	// renewed is closed when a new leaf is installed. The node then dials the next session, and
	// serves this one until the next one takes over.
	renewed chan struct{}
	newLeaf sync.Once
	done    chan struct{}          // closed when the session has ended
	evict   chan *api.EvictRequest // holds the first eviction order; capacity 1
	evicted chan struct{}          // closed when all tasks are gone after an Evict

	assigning chan struct{} // semaphore that admits one Assign stream at a time
	assigned  Assignment    // only the admitted Assign stream changes it, under Agent.mu

	// The fields below are guarded by Agent.mu.
	ruled bool // the session has delivered the zone's task policy
	// execs holds a function that ends the call, for each call of Exec that was accepted.
	execs map[*api.ExecStart]context.CancelCauseFunc
}

func newSession(a *Agent, manager string) *session {
	zone := a.cfg.Zone()
	return &session{a: a, manager: manager, number: a.sessions.Add(1), zone: zone, charter: a.cfg.Guard.Receiver(), since: time.Now(), silence: time.NewTimer(silenceMax), assigning: make(chan struct{}, 1), over: make(chan struct{}),
		renewed: make(chan struct{}), done: make(chan struct{}), evict: make(chan *api.EvictRequest, 1), evicted: make(chan struct{}), assigned: Assignment{NodeID: a.cfg.NodeID, OwnZone: zone}}
}

// finish ends the session gracefully.
func (s *session) finish() { s.overOnce.Do(func() { close(s.over) }) }

// fellSilent reports whether a heartbeat is overdue. If the session ends then, the manager hangs or
// the path to it is lost, and a dial of the same manager would only time out.
func (s *session) fellSilent() bool {
	return time.Since(s.since)-time.Duration(s.heardAt.Load()) > 2*warden.HeartbeatPeriod
}

// endedWell reports whether the next session may be opened without backoff. That is the case if
// this node ended or renewed the session, or if the session lasted longer than dialBackoffMax.
func (s *session) endedWell() bool { return s.endedHere() || time.Since(s.since) > dialBackoffMax }

// endedHere reports whether this node has ended or renewed the session.
func (s *session) endedHere() bool { return chans.IsClosed(s.renewed) || chans.IsClosed(s.over) }

// enter makes s the current session. If there already is one, s becomes its successor and takes
// over when it delivers its first assignment set.
func (a *Agent) enter(s *session) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.session == nil {
		a.session = s
	} else {
		a.next = s
	}
}

// leave is the inverse of enter.
func (a *Agent) leave(s *session) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.session == s {
		a.session, a.next = a.next, nil
	} else if a.next == s {
		a.next = nil
	}
}

// serve answers the manager's calls on conn until conn or ctx ends, the manager falls silent, or
// the session is finished. It closes conn. If the node was evicted, serve stops all tasks and
// returns the eviction order.
func (a *Agent) serve(ctx context.Context, s *session, conn net.Conn) (evict *api.EvictRequest) {
	lis := newOnce(conn)
	server := grpc.NewServer(
		grpc.MaxRecvMsgSize(warden.MessageMax), grpc.MaxSendMsgSize(warden.MessageMax), grpc.MaxHeaderListSize(8<<10),
		// The window sizes are static for the reason given in dispatcher/links.go.
		grpc.StaticStreamWindowSize(windowSize), grpc.StaticConnWindowSize(2*windowSize),
		grpc.MaxConcurrentStreams(callsMax), grpc.ReadBufferSize(4<<10), grpc.ConnectionTimeout(warden.HandshakeTimeout),
		// A full write buffer fits into the 64 KiB of TCP segmentation offload. A larger buffer
		// would delay heartbeats on a slow link.
		grpc.WriteBufferSize(63<<10),
		grpc.WaitForHandlers(true),
		// A table for the compression of headers would cost the manager 2 KiB for each node.
		grpc.HeaderTableSize(0),
		grpc.UnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			if err := s.admit(info.FullMethod); err != nil {
				return nil, api.Error(err)
			}
			reply, err := next(ctx, req)
			return reply, api.Error(err)
		}),
		grpc.StreamInterceptor(func(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
			if err := s.admit(info.FullMethod); err != nil {
				return api.Error(err)
			}
			return api.Error(next(srv, stream))
		}))
	api.RegisterSessionServer(server, s)
	api.RegisterZoneViewServer(server, viewServer{s: s})
	a.enter(s)
	served := make(chan struct{})
	go func() { // ends when server.Stop closes the listener
		defer close(served)
		server.Serve(lis)
	}()
	a.cfg.Logger.Info("opened session", "manager_id", s.manager)

	why := "the manager closed it"
	select {
	case evict = <-s.evict:
		why = "this node was evicted"
		stopCtx, cancel := context.WithTimeout(ctx, evictTimeout)
		if err := a.stopAll(stopCtx, evictLogWait); err != nil {
			a.cfg.Logger.Error("could not stop all tasks of the evicted node", "error", err)
		}
		cancel()
		close(s.evicted)
		s.finish()
		graceful(server)
	case <-s.over:
		why = "redialling"
		graceful(server)
	case <-s.silence.C:
		why = "the manager stopped answering"
	case <-lis.conn.closed:
	case <-ctx.Done():
		why = "the daemon is stopping"
	}
	server.Stop()
	conn.Close()
	<-served
	a.leave(s)
	a.cfg.Logger.Info("closed session", "manager_id", s.manager, "reason", why)
	if evict != nil && ctx.Err() != nil && len(a.Tasks()) > 0 {
		// The daemon is stopping before all tasks are gone. The next daemon receives the order
		// again.
		evict = nil
	}
	return evict
}

// graceful stops the server, and gives running calls up to a second to finish.
func graceful(server *grpc.Server) {
	timer := time.AfterFunc(time.Second, server.Stop)
	defer timer.Stop()
	server.GracefulStop()
}

// Describe returns this node's description and time. The call also counts as a heartbeat.
func (s *session) Describe(_ context.Context, req *api.DescribeRequest) (*api.DescribeReply, error) {
	s.heard()
	s.a.waits(req.GetNeedsApproval())
	return &api.DescribeReply{TimeNs: time.Now().UnixNano(), Description: new(volumeList).addTo(s.a, s.a.describe())}, nil
}

// heard notes a heartbeat.
func (s *session) heard() {
	s.a.cfg.Offline.Heard()
	s.silence.Reset(silenceMax)
	s.heardAt.Store(int64(time.Since(s.since)))
}

// Assign receives and applies assignment sets. It fails at the first set that breaks a rule. A
// session may have several Assign streams in turn, and each waits until the previous one has ended.
func (s *session) Assign(stream grpc.BidiStreamingServer[api.AssignmentSet, api.AssignmentAck]) error {
	select {
	case s.assigning <- struct{}{}:
		defer func() { <-s.assigning }()
	case <-stream.Context().Done():
		return stream.Context().Err()
	case <-s.over:
		return nil
	}
	return receive(s, stream, wipeSet, func(set *api.AssignmentSet) (*api.AssignmentAck, error) {
		err := s.a.take(s, set)
		if err != nil {
			s.a.cfg.Logger.Error("refused assignment set", "manager_id", s.manager, "error", err)
		}
		return &api.AssignmentAck{Sequence: set.GetSequence()}, err
	})
}

// receive passes each set of a stream to take, and sends the acknowledgement, until take or the
// stream fails or the session is over. Every set that was received goes to wipe afterwards, also
// one that came too late for take.
func receive[Set, Ack any](s *session, stream grpc.BidiStreamingServer[Set, Ack], wipe func(*Set), take func(*Set) (*Ack, error)) error {
	sets, failed := make(chan *Set), make(chan error, 1)
	go func() { // ends with the stream, which ends when its handler returns
		for {
			set, err := stream.Recv()
			if err != nil {
				failed <- err
				return
			}
			select {
			case sets <- set:
			case <-stream.Context().Done():
				wipe(set)
				failed <- stream.Context().Err()
				return
			}
		}
	}()
	for {
		select {
		case set := <-sets:
			ack, err := take(set)
			wipe(set)
			if err != nil {
				return err
			}
			if err := stream.Send(ack); err != nil {
				return err
			}
		case err := <-failed:
			return err
		case <-s.over:
			return nil
		}
	}
}

// wipeSet zeroes the secret values in a set after it was applied or refused.
func wipeSet(set *api.AssignmentSet) {
	for _, m := range set.GetPutSecrets() {
		clear(m.GetData())
	}
}

// take validates the set and applies it. It starts the new tasks and orders the removed ones to
// stop.
func (a *Agent) take(s *session, set *api.AssignmentSet) error {
	if err := a.carryOut(s, set); err != nil {
		return err
	}
	a.ruleView()
	a.keep(s, set)
	return nil
}

// keep stores the offline limit and the list of managers, which the node needs while it has no
// manager. It does nothing if another session has taken over, so that an old session cannot
// overwrite newer values.
func (a *Agent) keep(s *session, set *api.AssignmentSet) {
	a.keeping.Lock()
	defer a.keeping.Unlock()
	a.mu.Lock()
	current := a.session == s
	a.mu.Unlock()
	if !current {
		return
	}
	a.cfg.Offline.SetLimit(time.Duration(set.GetOfflineLimitNs()))
	if l := set.GetManagers(); l != nil {
		a.cfg.SetManagers(l)
	}
}

func (a *Agent) carryOut(s *session, set *api.AssignmentSet) error {
	put := a.put
	if a.cfg.Guard != nil {
		self := a.cfg.Describe()
		put = func(claimed *api.Task) { a.putGuarded(claimed, self) }
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if s == a.next { // the new session takes over with its first set
		a.session.finish()
		a.session, a.next = s, nil
	}
	// A leaving node ignores the set. The manager may not know of the departure yet, and the leader
	// will reassign the tasks.
	if a.parting != staying {
		return nil
	}
	if a.closed || a.session != s {
		return warden.Errorf(warden.CodeUnavailable, "taking an assignment set", "this node accepts no more tasks")
	}
	if err := s.assigned.Take(set); err != nil {
		return err
	}
	a.rule(s, set)
	for _, m := range set.GetPutSecrets() {
		a.secrets.put(versionID(m.GetSecretId(), m.GetVersion()), m.GetData())
	}
	for _, record := range set.GetPutTasks() {
		put(record)
	}
	for _, id := range set.GetRemoveTasks() {
		if t := a.tasks[id]; t != nil {
			t.order(true)
		}
	}
	for _, id := range set.GetRemoveSecrets() {
		a.secrets.drop(id)
	}
	if set.GetComplete() {
		for id, t := range a.tasks {
			if s.assigned.Tasks[id] == nil {
				t.order(true)
			}
		}
		a.secrets.keep(s.assigned.Secrets)
	}
	if s.assigned.Complete {
		a.settle()
	}
	return nil
}

// rule takes the settings of the zone from a set. A guarded node has them from its charter. The
// caller holds mu.
func (a *Agent) rule(s *session, set *api.AssignmentSet) {
	if a.cfg.Guard != nil {
		if s.ruled = true; a.cfg.Guard.Charter().InPools(set.GetNodeAddress()) {
			a.nodeAddress = set.GetNodeAddress()
		}
		return
	}
	a.ruleExecs(s, set.GetTaskPolicy())
	a.logs.Rule(set.GetZone(), set.GetTaskPolicy())
	a.takeRules(set)
	a.nodeAddress, a.viewRefusal = set.GetNodeAddress(), viewRefusalOf(a.taskPolicy)
}

// takeRules stores the rules by which tasks are refused. The caller holds mu.
func (a *Agent) takeRules(zone api.HostNetworkRules) {
	a.hostForbidden, a.taskPolicy = zone.GetHostNetworkForbidden(), zone.GetTaskPolicy()
}

// put adds or updates a task. A known task is never started again, but it may be ordered to stop.
// If the task's status differs from the record's, put reports the status again, because a manager
// drops reports about tasks that it does not know yet. The caller holds mu.
func (a *Agent) put(record *api.Task) {
	t := a.tasks[record.GetId()]
	if t != nil && t.status != nil && !proto.Equal(t.status, record.GetStatus()) {
		a.tell(t)
	}
	if t == nil {
		t = newTask(a, record.GetId(), record)
		a.tasks[t.id] = t
		// An ended task is assigned only for the sake of its log, which this node does not have.
		if record.GetStatus().GetState().Ended() {
			t.status = api.Clone(record.GetStatus())
		} else if record.GetDesiredState() == api.TaskState_TASK_RUNNING && record.GetStatus().GetState() >= api.TaskState_TASK_STARTING {
			// The task may have run here until the machine or the executor lost it, so it must not
			// start again.
			t.status = lost(record)
			a.tell(t)
		}
	}
	named := t.record != nil
	if !t.dropping {
		t.record = record
		t.grace = graceOf(record)
		t.limitJob(record)
	}
	if !named { // the task was adopted from an earlier daemon
		a.attachAgain(t)
	}
	if t.exec != nil && !t.dropping {
		a.logs.Add(record, t.exec)
	}
	if record.GetDesiredState() == api.TaskState_TASK_SHUTDOWN {
		t.order(false)
	}
	t.wantIdentity()
	t.wantNextImage()
	t.poke()
	a.spawn(t)
}

func newTask(a *Agent, id string, record *api.Task) *task {
	wanted, unwant := context.WithCancel(context.Background())
	return &task{a: a, id: id, record: record, wanted: wanted, unwant: unwant, stop: wanted.Done(), drop: make(chan struct{}), ill: make(chan struct{}), news: make(chan struct{}, 1), grace: graceOf(record),
		begun: make(chan struct{}), exited: make(chan struct{}), callers: make(chan *client), making: newMaking(record), reads: a.reads.Add(record == nil)}
}

// reportsBytesMax is the size at which a message of reports is sent. The last report may exceed it,
// but the message stays below the size that a manager accepts.
const reportsBytesMax = 128 << 10

// Watch streams the status of every task, followed by each change, and answers heartbeats. If a
// task changes faster than the stream can send, intermediate states are skipped. The newest state
// is always sent.
func (s *session) Watch(bare grpc.BidiStreamingServer[api.WatchRequest, api.WatchReply]) error {
	a, stream := s.a, s.a.askForLeases(bare)
	w := &watcher{wake: make(chan struct{}, 1)}
	a.mu.Lock()
	a.watchers[w] = struct{}{}
	for _, t := range a.tasks {
		if t.status != nil {
			w.add(t)
		}
	}
	a.mu.Unlock()
	defer func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.watchers, w)
	}()
	asked, failed := make(chan struct{}, 1), make(chan error, 1)
	go func() { // ends with the stream, which ends when Watch returns
		for {
			req, err := stream.Recv()
			if err != nil {
				failed <- err
				return
			}
			stream.take(req.GetRenewal())
			if req.GetTimeNs() != 0 {
				s.redial.Store(&redial{time.Now(), time.Duration(req.GetRedialSpreadNs())})
				chans.Notify(asked)
			}
		}
	}()
	var said *api.NodeDescription
	var volumes volumeList
	for {
		if err := w.send(a, stream); err != nil {
			return err
		}
		select {
		case <-w.wake:
		case <-asked:
			s.heard()
			reply := &api.WatchReply{TimeNs: time.Now().UnixNano(), NoStrays: s.hasNoStrays()}
			if now := volumes.addTo(a, a.describe()); !proto.Equal(now, said) {
				reply.Description, said = now, now
			}
			if err := stream.Send(reply); err != nil {
				return err
			}
		case err := <-failed:
			a.confirmed(w.parting, err)
			return err
		case <-s.over:
			return nil
		}
	}
}

// send sends the pending task states. A node that is leaving the cluster sends only its stage of
// leaving. Its tasks have not failed, and they must be replaced regardless of their restart
// condition.
func (w *watcher) send(a *Agent, stream grpc.BidiStreamingServer[api.WatchRequest, api.WatchReply]) error {
	a.mu.Lock()
	pending, parting := w.pending, a.parting
	w.pending = nil
	a.mu.Unlock()
	if parting != staying {
		return w.part(parting, stream)
	}
	return report(pending, stream)
}

// report sends the task states, split into as many messages as needed.
func report(pending map[string]*api.TaskStatus, stream grpc.BidiStreamingServer[api.WatchRequest, api.WatchReply]) error {
	if len(pending) == 0 {
		return nil
	}
	reply, size := &api.WatchReply{}, 0
	for _, id := range slices.Sorted(maps.Keys(pending)) {
		report := &api.TaskReport{TaskId: id, Status: pending[id]}
		reply.Reports = append(reply.Reports, report)
		if size += proto.Size(report); size >= reportsBytesMax {
			if err := stream.Send(reply); err != nil {
				return err
			}
			reply, size = &api.WatchReply{}, 0
		}
	}
	if size == 0 {
		return nil
	}
	return stream.Send(reply)
}

// Renew creates a new key and returns its CSR. It refuses if this session has already delivered a
// leaf. Otherwise a manager that missed the answer to Install would replace that leaf's key in the
// node's record, and the node has no older leaf to fall back on.
func (s *session) Renew(_ context.Context, req *api.RenewRequest) (*api.RenewReply, error) {
	if chans.IsClosed(s.renewed) {
		return nil, warden.Errorf(warden.CodeConflict, "creating a key for the next leaf", "this session has already delivered a certificate")
	}
	csr, err := s.a.cfg.Renew()
	if err != nil {
		return nil, warden.Wrap("creating a key for the next leaf", err)
	}
	s.a.cfg.Logger.Info("created key for next leaf", "manager_id", s.manager, "reason", reportable(req.GetReason()))
	return &api.RenewReply{Csr: csr}, nil
}

// Install stores the new leaf, and makes the agent open a new session that uses it.
func (s *session) Install(_ context.Context, req *api.InstallRequest) (*api.InstallReply, error) {
	if err := s.a.cfg.Install(req); err != nil {
		return nil, warden.Wrap("installing the leaf", err)
	}
	s.newLeaf.Do(func() { close(s.renewed) })
	return &api.InstallReply{}, nil
}

// Logs streams the log of one task. Its errors do not name the task, because the manager adds the
// name.
func (s *session) Logs(req *api.LogsRequest, stream grpc.ServerStreamingServer[api.LogChunk]) error {
	if req.GetTail() > warden.TailLogMax {
		return warden.Errorf(warden.CodeTooLarge, "", "one call returns at most the last %d lines", warden.TailLogMax)
	}
	s.a.mu.Lock()
	var exec executor.Task
	if t := s.a.tasks[req.GetTaskId()]; t != nil {
		exec = t.exec
	}
	s.a.mu.Unlock()
	if exec == nil {
		return warden.Errorf(warden.CodeNotFound, "", "the task has not been started on this node")
	}
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	onClose(ctx, s.over, cancel)
	options := executor.LogOptions{Follow: req.GetFollow(), Tail: req.GetTail()}
	if ns := req.GetSinceNs(); ns != 0 {
		options.Since = time.Unix(0, ns)
	}
	err := exec.Logs(ctx, options, func(l executor.Line) error {
		return stream.Send(&api.LogChunk{TaskId: req.GetTaskId(), NodeId: s.a.cfg.NodeID, TimeNs: l.Time.UnixNano(), Stderr: l.Stderr, Data: l.Data, End: api.LineEnd(l.End)})
	})
	// The log is not finished, and can be resumed in the next session.
	if chans.IsClosed(s.over) && err != nil {
		return warden.Errorf(warden.CodeUnavailable, "", "the session has ended")
	}
	return err
}

// Evict stops and wipes all tasks and secrets, replies if the manager is still listening, and makes
// Run return.
func (s *session) Evict(ctx context.Context, req *api.EvictRequest) (*api.EvictReply, error) {
	if req.GetNodeId() != s.a.cfg.NodeID {
		s.a.cfg.Logger.Error("refused an eviction order for another node", "manager_id", s.manager)
		return nil, warden.Errorf(warden.CodeForeign, "evicting", "the eviction order is for another node")
	}
	select {
	case s.evict <- req:
	default:
	}
	select {
	case <-s.evicted:
	case <-s.over:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	// An eviction also ends the session, so both channels may be closed.
	if chans.IsClosed(s.evicted) {
		return &api.EvictReply{}, nil
	}
	return nil, warden.Errorf(warden.CodeUnavailable, "evicting", "the session has ended")
}
