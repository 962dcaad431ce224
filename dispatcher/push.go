package dispatcher

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// pusher is the sending half of a session. It remembers what the node has been sent so far. Only
// one goroutine uses it at a time.
type pusher struct {
	s *session
	// stream belongs to the current call of run. It is nil until that call sends its first set.
	stream   grpc.BidiStreamingClient[api.AssignmentSet, api.AssignmentAck]
	sequence uint64
	complete bool // the node has received a complete assignment in this session
	have     holding
	managers *api.ManagerList
	offline  int64              // offline limit that was last sent, in ns
	policy   *api.TaskPolicy    // task policy that was last sent
	broken   map[version]string // versions that failed to decrypt in this run
	refused  map[string]string  // last logged reason, by task ID
	hideView context.CancelFunc // stops sending the view of the zone; nil while none is sent

	chartered  uint64      // index of the zone's record when the charter was last sent
	tookOver   time.Time   // when the node acknowledged the first set, and so left its last session
	identifier *identifier // nil until the node has a task with an identity
}

// run sends sets until the node's assignment is up to date. Each set is computed from the latest
// view. The stream is closed when run returns, so an idle session has no such stream.
func (p *pusher) run(ctx context.Context) error {
	const op = "assigning tasks"
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p.stream, p.broken = nil, nil
	// Without the lease, a turn would pass unused.
	p.s.hold(ctx)
	endTurn := p.s.d.turnsOf(p.s.peer.Zone).assignments.take(ctx)
	defer endTurn()
	for {
		p.s.hold(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if done, err := p.push(ctx); done || err != nil {
			return warden.Wrap(op, err)
		}
	}
}

// push sends at most one set and waits for its acknowledgement. done reports that nothing is left
// to send.
func (p *pusher) push(ctx context.Context) (done bool, err error) {
	d := p.s.d
	view := d.cfg.Store.View()
	// The node was removed. The door will close the connection.
	if view.Node(p.s.peer.NodeID) == nil {
		p.showView(false)
		return true, nil
	}
	if err := p.sendCharter(ctx, view); err != nil {
		return false, err
	}
	want, refused := wanted(p.s.asRunning(view), p.s.peer.NodeID, p.s.peer.Zone, p.broken)
	p.log(refused)
	p.identify(want)
	next := diff(p.have, want, setBytesMax)
	managers := d.managerList()
	if managers == p.managers {
		managers = nil
	}
	zone := view.Zone(want.zone)
	// The node takes the view only once it has the policy that allows it.
	viewed := needsView(want, zone.GetTaskPolicy())
	p.showView(viewed && p.policy.GetReadApi())
	if next.empty() && managers == nil && p.complete && p.offline == zone.GetOfflineLimitNs() && proto.Equal(p.policy, zone.GetTaskPolicy()) {
		p.s.checkMove(view)
		return true, nil
	}
	set := next.set(p.sequence+1, !p.complete && !next.more)
	set.Managers = managers
	set.HostNetworkForbidden, set.TaskPolicy, set.OfflineLimitNs = zone.GetHostNetworkForbidden(), zone.GetTaskPolicy(), zone.GetOfflineLimitNs()
	set.NodeAddress = view.Node(p.s.peer.NodeID).GetNetwork().GetAddress()
	defer func() { d.vault.release(next.addSecrets) }()
	for i, ver := range next.addSecrets {
		value, err := d.vault.open(ver)
		if err != nil {
			next.addSecrets = next.addSecrets[:i] // Release only the versions that were opened.
			d.cfg.Logger.Error("could not open secret", "node_id", p.s.peer.NodeID, "secret_id", ver.secretID, "version", ver.number, "error", err)
			p.broken = with(p.broken, ver, string(warden.CodeOf(err)))
			return false, nil // The next push leaves out the tasks that need this version.
		}
		of := view.File(ver.secretID)
		set.PutSecrets = append(set.PutSecrets, &api.SecretMaterial{SecretId: ver.secretID, Version: ver.number, Data: value, Zones: of.GetZones(), Config: of.GetConfig()})
	}
	if err := p.send(ctx, set); err != nil {
		return false, err
	}
	d.counts.acknowledged(next.addTasks)
	if p.sequence++; p.sequence == 1 {
		p.tookOver = time.Now()
	}
	p.complete = p.complete || set.GetComplete()
	p.have, p.offline = next.apply(p.have, want.secrets), set.GetOfflineLimitNs()
	p.policy = set.GetTaskPolicy()
	p.s.mayExec.Store(p.complete && !p.policy.GetExecForbidden())
	if managers != nil {
		p.managers = managers
	}
	return false, nil
}

// asRunning returns v with the version that the node runs in this session, if the node's record
// still has a higher one. The record follows only after the first assignment.
func (s *session) asRunning(v view) view {
	s.mu.Lock()
	said := s.description
	s.mu.Unlock()
	node := v.Node(s.peer.NodeID)
	if said == nil || said.GetApplyVersion() >= node.GetDescription().GetApplyVersion() {
		return v
	}
	node = api.Shallow(node)
	node.Description = said
	return viewWithNode{v, node}
}

// viewWithNode is a view in which the record of one node is replaced.
type viewWithNode struct {
	view
	node *api.Node
}

func (v viewWithNode) Node(id string) *api.Node {
	if id == v.node.GetId() {
		return v.node
	}
	return v.view.Node(id)
}

func with[K comparable](m map[K]string, key K, value string) map[K]string {
	if m == nil {
		m = map[K]string{}
	}
	m[key] = value
	return m
}

// send sends the set and waits for the node to acknowledge it, for ackTimeout at most.
func (p *pusher) send(ctx context.Context, set *api.AssignmentSet) error {
	late := warden.Errorf(warden.CodeTimeout, "", "the node did not acknowledge set %d in %s", set.GetSequence(), ackTimeout)
	timer := time.AfterFunc(ackTimeout, func() { p.s.end(late) })
	defer timer.Stop()
	if p.stream == nil {
		stream, err := p.s.client.Assign(ctx, recvMax(ackMessageMax))
		if err != nil {
			return api.FromError(err)
		}
		p.stream = stream
	}
	if err := p.stream.Send(set); err != nil {
		_, err = p.stream.Recv() // Send only reports that the stream has ended. Recv says why.
		return cutShort(err)
	}
	ack, err := p.stream.Recv()
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		return cutShort(err)
	case ack.GetSequence() != set.GetSequence():
		return warden.Errorf(warden.CodeInvalid, "", "the node acknowledged set %d instead of %d", ack.GetSequence(), set.GetSequence())
	}
	return nil
}

// log logs a warning for each task that is held back. It repeats the warning only if the reason
// changes.
func (p *pusher) log(refused []refusal) {
	var now map[string]string
	for _, r := range refused {
		now = with(now, r.taskID, r.reason)
		if p.refused[r.taskID] != r.reason {
			p.s.d.cfg.Logger.Warn("held back task", "node_id", p.s.peer.NodeID, "task_id", r.taskID, "reason", r.reason)
		}
	}
	p.refused = now
}
