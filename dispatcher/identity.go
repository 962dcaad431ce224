package dispatcher

import (
	"bytes"
	"context"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/identity"
	"warden/internal/chans"
	"warden/internal/keys/jwtsvid"
	"warden/internal/state/allowance"
	"warden/store"
)

const (
	identifyMessageMax = warden.IdentityBatchMax * 256 // bytes of a node's reply

	// While a node is not settled, the pause between two calls grows from identifyPauseMin to
	// identifyPauseMax.
	identifyPauseMin = 50 * time.Millisecond
	identifyPauseMax = 2 * time.Second
	// identifyPeriod is the longest time without a call, so that a change of a clock is noticed.
	identifyPeriod = time.Minute
)

// svids holds what all sessions share for signing the SVIDs of tasks.
type svids struct {
	signer atomic.Pointer[identity.Signer] // the CA that was opened last
	// company is the company CA that was opened last, and failedCompany the one that failed last.
	company       atomic.Pointer[identity.CompanySigner]
	failedCompany atomic.Pointer[api.CompanyIssuer]
	// turns is a semaphore. After a rotation all tasks need an SVID at once, and raft must keep a
	// processor for its heartbeats.
	turns chan struct{}
	// asked limits the keys that one node can send. A full node with the shortest lifetime needs a
	// fifth of the rate.
	asked allowance.Allowance
	// tokens limits the tokens that one node can ask for. The rate suffices for a full node whose
	// tasks have the most audiences and the shortest lifetime.
	tokens allowance.Allowance
}

func newSVIDs() *svids {
	return &svids{turns: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)-1)), asked: allowance.Allowance{Burst: 4 * warden.AssignTasksMax, Period: 10 * time.Millisecond},
		tokens: allowance.Allowance{Burst: warden.AudiencesMax * warden.AssignTasksMax, Period: 5 * time.Millisecond}}
}

// open returns the CA that signs according to c.
func (s *svids) open(c *api.Cluster) (*identity.Signer, error) {
	w := c.GetWorkloadCa()
	if last := s.signer.Load(); last != nil && bytes.Equal(last.Cert.Raw, w.GetCert()) && last.TokenKey == string(w.GetTokenKey()) {
		return last, nil
	}
	signer, err := identity.Open(c)
	s.signer.Store(signer)
	return signer, err
}

// identifier keeps the SVIDs of one session's tasks up to date. The node knows which tasks need an
// SVID, so the manager remembers nothing about single tasks.
type identifier struct {
	s      *session
	since  time.Time     // see pusher.tookOver
	needed atomic.Bool   // the node has received a task with an identity that has not ended
	news   chan struct{} // capacity 1; the node's tasks, its zone or the cluster have changed

	// Only run uses the fields below.
	keys    []*api.TaskKey // from the last reply
	due     []string       // from the last reply: the tasks that need tokens
	warned  bool           // a refusal was logged
	overlap time.Duration  // the result of untilOverlapEnds for the last request
}

// identify wakes the session's identifier. The identifier starts when the node has received its
// first task with an identity.
func (p *pusher) identify(want assignment) {
	needed := false
	for id, task := range want.tasks {
		needed = needed || p.complete && identity.Holds(task) && p.have.tasks[id] != nil
	}
	if p.identifier == nil {
		if !needed {
			return
		}
		p.identifier = &identifier{s: p.s, since: p.tookOver, news: make(chan struct{}, 1)}
		p.s.mu.Lock()
		p.s.spawn(p.identifier.run)
		p.s.mu.Unlock()
	}
	p.identifier.needed.Store(needed)
	chans.Notify(p.identifier.news)
}

// run calls the node after each change and when an SVID is due, until the session ends. A failed
// call does not end the session.
func (i *identifier) run(ctx context.Context) error {
	due := time.NewTimer(identifyPeriod)
	defer due.Stop()
	for pause, failed := identifyPauseMin, false; ; {
		select {
		case <-i.news:
			pause = identifyPauseMin
		case <-due.C:
			pause = min(2*pause, identifyPauseMax)
		case <-ctx.Done():
			return nil
		}
		wait, err := i.serve(ctx)
		if err != nil && !failed && ctx.Err() == nil {
			i.s.d.cfg.Logger.Warn("failed to give the node's tasks their SVIDs; trying again", "node_id", i.s.peer.NodeID, "error", err)
		}
		if failed = err != nil; wait > 0 {
			due.Reset(min(max(wait, warden.ReportPeriod/2), identifyPeriod))
		} else {
			due.Reset(pause)
		}
	}
}

// serve calls the node until the node asks for nothing more. It returns the time until the next
// SVID or token is due, or 0 if the node is not settled.
func (i *identifier) serve(ctx context.Context) (wait time.Duration, err error) {
	// A lagging manager must not undo a step that the node has confirmed to another manager.
	if catchUp := i.s.d.cfg.CatchUp; catchUp != nil {
		if err := catchUp(ctx, i.since); err != nil {
			return 0, warden.Wrap("catching up with the leader", err)
		}
	}
	for i.keys, i.due = nil, nil; ; {
		req, err := i.request(ctx)
		if err != nil {
			return 0, err
		}
		if req == nil {
			i.s.identity.Store(nil)
			return identifyPeriod, nil
		}
		call, cancel := context.WithTimeout(ctx, ackTimeout)
		reply, err := i.s.client.Identify(call, req, recvMax(identifyMessageMax))
		if cancel(); err != nil {
			return 0, api.FromError(err)
		}
		state := &api.IdentityState{Sequence: i.s.identity.Load().GetSequence(), ExpiresNs: max(0, reply.ExpiresNs)}
		if reply.Settled {
			state.Sequence = req.Sequence
		}
		i.s.identity.Store(state)
		switch i.keys, i.due = i.admit(reply.Keys), i.admitTokens(reply.TokensDue); {
		case len(i.keys)+len(i.due) > 0:
		case !reply.Settled || len(reply.Keys)+len(reply.TokensDue) > 0:
			return 0, nil
		case reply.DueNs == 0:
			return i.overlap, nil
		default:
			return min(time.Duration(reply.DueNs-req.TimeNs), i.overlap), nil
		}
	}
}

// admit returns as many of the keys as the node's allowance covers. The node sends the others
// again.
func (i *identifier) admit(keys []*api.TaskKey) []*api.TaskKey {
	keys, now := keys[:min(len(keys), warden.IdentityBatchMax)], time.Now()
	for n := range keys {
		if ok, _ := i.s.d.svids.asked.Spend(i.s.peer.NodeID, i.s.id, now); !ok {
			i.refuse(warden.Errorf(warden.CodeLimited, "signing for tasks", "the node sends more keys than its tasks can need"))
			return keys[:n]
		}
	}
	return keys
}

// request returns the next request, with the SVIDs for i.keys. It returns nil if the node needs no
// call or the cluster has no workload CA yet. The request comes from a view that the lease covers.
func (i *identifier) request(ctx context.Context) (*api.IdentifyRequest, error) {
	d := i.s.d
	if len(i.keys)+len(i.due) > 0 {
		select {
		case d.svids.turns <- struct{}{}:
			defer func() { <-d.svids.turns }()
		case <-ctx.Done():
		}
	}
	if i.s.hold(ctx); ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	v, now := d.cfg.Store.View(), d.cfg.Now()
	w := v.Cluster().GetWorkloadCa()
	if w == nil || !i.needed.Load() || v.Node(i.s.peer.NodeID).GetZone() != i.s.peer.Zone {
		return nil, nil
	}
	signer, err := d.svids.open(v.Cluster())
	if err != nil {
		return nil, err
	}
	zone, company := v.Zone(i.s.peer.Zone), i.companyPart(v, now)
	i.overlap = untilOverlapEnds(v.Cluster().GetCompanyCa(), now.UnixNano())
	return &api.IdentifyRequest{Sequence: w.Sequence, Bundle: w.Bundle(), SignerKeyId: signer.Cert.SubjectKeyId,
		TtlNs: int64(identity.TTL(v.Cluster(), zone)), TimeNs: now.UnixNano(), Svids: i.sign(signer, company, v, now),
		TokenKeys: w.TokenKeys(), TokenKeyId: jwtsvid.KeyID(w.TokenKey), Issuer: identity.Issuer(v.Cluster()),
		Audiences: identity.Audiences(zone), Tokens: i.signTokens(signer, v, now),
		CompanyTasks: company.tasks, CompanyChain: company.chain()}, nil
}

// sign answers each of i.keys with an SVID or a refusal. It stops when the request is full, and the
// node sends the remaining keys again.
func (i *identifier) sign(signer *identity.Signer, company companyPart, v *store.View, now time.Time) (answers []*api.TaskSVID) {
	room := warden.MessageMax/2 - proto.Size(&api.IdentifyRequest{CompanyTasks: company.tasks, CompanyChain: company.chain()})
	for _, key := range i.keys {
		cert, err := signer.Sign(v, i.s.peer.NodeID, key, now)
		answer := &api.TaskSVID{TaskId: key.GetTaskId(), Cert: cert}
		if err != nil {
			answer.Refusal = err.Error()
			if warden.CodeOf(err) != warden.CodeConflict {
				i.refuse(err)
			}
		} else if slices.Contains(company.tasks, answer.TaskId) {
			answer.CompanyCert, answer.CompanyFailure = i.signCompany(company, v, key, now)
		}
		answers = append(answers, answer)
		if room -= len(cert) + len(answer.CompanyCert); room < 0 {
			break
		}
	}
	return answers
}

// refuse counts a refusal, and logs the first one of the session.
func (i *identifier) refuse(err error) {
	i.s.d.cfg.Refused(i.s.peer.NodeID, err)
	if !i.warned {
		i.s.d.cfg.Logger.Warn("refused a node's request for an SVID", "node_id", i.s.peer.NodeID, "error", err)
		i.warned = true
	}
}
