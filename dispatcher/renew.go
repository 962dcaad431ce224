package dispatcher

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"strings"
	"time"

	"warden"
	"warden/api"
)

// Back-off of renewals that fail.
const (
	renewBackoffMin = 500 * time.Millisecond
	renewBackoffMax = time.Minute
)

// renewErrorMax bounds in bytes what is reported of a failed renewal. The node chooses a part of it, and one report has room for that of all nodes.
const renewErrorMax = 240

// RenewAt returns when to renew the leaf of p, and why: two thirds of its life, less up to 10 % of jitter drawn from node ID
// and leaf, so that nodes enrolled together do not renew together. Earlier where the records want another leaf: at once
// (now) where the leaf has expired, a renewal was begun and not finished, role, zone or issuing CA have changed, or managers
// are to have new keys; within RenewSpread of a change of the life that leaves are given, where this one was issued before. Pure.
func RenewAt(node *api.Node, cluster *api.Cluster, p Peer, now time.Time) (at time.Time, reason warden.Reason) {
	issued := p.NotBefore.Add(warden.LeafBackdate) // leaves are backdated by this
	if issued.After(p.NotAfter) {
		issued = p.NotBefore
	}
	next := node.GetNextKeyHash()
	switch {
	case p.RootLeft:
		return now, warden.Reason{Class: "issuer", Text: "the root CA was replaced"}
	case now.Before(p.NotBefore) && node.GetMeta().GetUpdatedNs() < p.NotBefore.UnixNano(): // the record shows that this manager's clock is not merely behind
		return now, warden.Reason{Class: "expired", Text: "the leaf was issued while the clock was ahead"}
	case p.RenewOnly || now.After(p.NotAfter):
		return now, warden.Reason{Class: "expired", Text: "the leaf has expired"}
	case len(next) > 0 && !bytes.Equal(next, p.KeyHash[:]):
		return now, warden.Reason{Class: "unfinished", Text: "the last renewal was not finished"}
	case node.EffectiveRole() != node.GetLeafRole():
		return now, warden.Reason{Class: "role", Text: "the role is now " + node.EffectiveRole().Word()}
	case node.GetZone() != node.GetLeafZone():
		return now, warden.Reason{Class: "zone", Text: fmt.Sprintf("the zone is now %q", node.GetZone())}
	case cluster.GetIssuingGeneration() != node.GetLeafGeneration():
		return now, warden.Reason{Class: "issuer", Text: "the issuing CA was rotated"}
	case node.EffectiveRole() == api.Role_ROLE_MANAGER && node.GetLeafDekGeneration() < cluster.GetDekGeneration():
		return now, warden.Reason{Class: "dek", Text: "the keys of managers were rotated"}
	}
	life, draw := p.NotAfter.Sub(issued), jitter(p)
	at = issued.Add(life*2/3 - time.Duration(draw*float64(life)/10))
	reason = warden.Reason{Class: "age", Text: "two thirds of its lifetime have passed"}
	if hasOldLifetime(cluster, p, issued) {
		changed := time.Unix(0, cluster.GetLeafTtlChangedNs())
		if soon := changed.Add(time.Duration(draw * float64(warden.RenewSpread))); soon.Before(at) {
			at, reason = soon, warden.Reason{Class: "ttl", Text: "the lifetime of new leaves has changed"}
		}
	}
	return at, reason
}

// hasOldLifetime reports whether the lifetime of new leaves has changed since the leaf of p was
// issued, and differs from that of the leaf. The leaf was issued at the time latest, or earlier if
// a young CA kept it from being backdated in full.
func hasOldLifetime(cluster *api.Cluster, p Peer, latest time.Time) bool {
	const slack = time.Second // certificates have whole seconds
	changed := time.Unix(0, cluster.GetLeafTtlChangedNs())
	issued := p.NotAfter.Add(-time.Duration(cluster.GetLeafTtlNs())) // if the leaf has the new lifetime
	switch {
	case cluster.GetLeafTtlChangedNs() <= 0 || !changed.After(p.NotBefore):
		return false
	case changed.After(latest):
		return issued.Sub(latest).Abs() > slack
	case changed.Sub(issued) <= slack && issued.Sub(latest) <= slack:
		return false
	}
	clipped := false
	for _, der := range [][]byte{cluster.GetIssuingCert(), cluster.GetRootCert()} {
		above, err := x509.ParseCertificate(der)
		if err != nil || above.NotAfter.Equal(p.NotAfter) { // the CA has set the end of the leaf, not the lifetime
			return false
		}
		clipped = clipped || above.NotBefore.Equal(p.NotBefore)
	}
	return clipped
}

// NeedsApproval reports whether an operator has to approve the renewal of p's leaf first: it ended more than warden.ExpiredKept ago or its root has left, and
// there is no approval of its key. Pure.
func NeedsApproval(node *api.Node, p Peer, now time.Time) bool {
	away := p.RootLeft || now.After(p.NotAfter.Add(warden.ExpiredKept))
	return away && !node.RenewsAlone() && !(bytes.Equal(node.GetKeyHash(), p.KeyHash[:]) && node.Approved(now))
}

func (s *session) needsApproval() bool {
	return NeedsApproval(s.d.cfg.Store.View().Node(s.peer.NodeID), s.peer, time.Now())
}

// Waiting returns the IP addresses of the nodes that have a session with this manager and need an approval, by node ID.
func (d *Dispatcher) Waiting() map[string]string {
	waiting := map[string]string{}
	for _, s := range d.of(nil, true) {
		if s.peer.RenewOnly && s.needsApproval() {
			waiting[s.peer.NodeID] = s.peer.IP
		}
	}
	return waiting
}

// jitter returns a number in [0, 1) that is the same each time for one leaf of one node.
func jitter(p Peer) float64 {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d", p.NodeID, p.NotBefore.UnixNano()))
	return float64(binary.BigEndian.Uint64(sum[:8])>>11) / (1 << 53)
}

// renew renews the leaf when it is time, and ends the session then: the node redials with the new one.
func (s *session) renew(ctx context.Context) error {
	backoff := renewBackoffMin
	var notBefore time.Time // of the next attempt, after one that failed
	var stateTime int64
	for ctx.Err() == nil {
		now, v := time.Now(), s.d.cfg.Store.View()
		if v.Time() < stateTime { // the time was reset, which removes the cause of the failures
			backoff, notBefore = renewBackoffMin, time.Time{}
		}
		stateTime = v.Time()
		node, cluster := v.Node(s.peer.NodeID), v.Cluster()
		if node == nil || cluster == nil || NeedsApproval(node, s.peer, now) { // whoever judges connections closes the first two
			if !s.awaitKick(ctx, warden.LeaseHold) {
				return nil
			}
			continue
		}
		at, reason := RenewAt(node, cluster, s.peer, now)
		if at.Before(notBefore) {
			at = notBefore
		}
		if wait := at.Sub(now); wait > 0 {
			s.awaitKick(ctx, wait)
			continue
		}
		if node.EffectiveRole() != api.Role_ROLE_MANAGER {
			s.d.awaitTurn(ctx)
		}
		s.hold(ctx)
		if ctx.Err() != nil {
			return nil
		}
		err := s.renewOnce(ctx, reason.Text)
		s.d.counts.renewed(reason.Class, err)
		if err == nil {
			warden.Sleep(ctx, redialTimeout)
			return warden.Errorf(warden.CodeUnavailable, "renewing the leaf", "the node has a new leaf and opens a new session with it")
		}
		if ctx.Err() == nil {
			s.d.cfg.Logger.Warn("could not renew leaf", "node_id", s.peer.NodeID, "reason", reason.Text, "error", err)
		}
		s.mu.Lock()
		s.renewError = warden.Cut(strings.ToValidUTF8(err.Error(), ""), renewErrorMax)
		s.mu.Unlock()
		notBefore = time.Now().Add(backoff)
		backoff = min(2*backoff, renewBackoffMax)
	}
	return nil
}

// After a rotation all nodes are due at once. Their handshakes would leave raft no time for its heartbeats, so workers take turns.
const (
	renewalsAtOnce = 16
	renewalTurn    = time.Second // a node that is slower holds up no other
)

// awaitTurn returns when a session may renew, or has ended. The turn lasts until the node's next session has replaced it, at most renewalTurn.
func (d *Dispatcher) awaitTurn(session context.Context) {
	select {
	case d.renewals <- struct{}{}:
		turn, end := context.WithTimeout(session, renewalTurn)
		context.AfterFunc(turn, func() { end(); <-d.renewals })
	case <-session.Done():
	}
}

// awaitKick waits for a change in the store, for d, or for the end of ctx: then it is false.
func (s *session) awaitKick(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-s.renewKick:
	case <-t.C:
	case <-ctx.Done():
		return false
	}
	return true
}

// renewOnce takes the node through one renewal: CSR, next key committed, leaf installed.
func (s *session) renewOnce(ctx context.Context, reason string) error {
	ctx, cancel := context.WithTimeout(ctx, installTimeout)
	defer cancel()
	reply, err := s.client.Renew(ctx, &api.RenewRequest{Reason: reason}, recvMax(renewMessageMax))
	if err != nil {
		return warden.Wrap("asking for a CSR", api.FromError(err))
	}
	if n := len(reply.GetCsr()); n == 0 || n > warden.CSRBytesMax {
		return warden.Errorf(warden.CodeInvalid, "asking for a CSR", "it has %d bytes; the limit is %d", n, warden.CSRBytesMax)
	}
	req, err := s.d.cfg.Issue(ctx, s.peer.NodeID, s.peer.KeyHash, reply.GetCsr(), reason)
	if err != nil {
		return warden.Wrap("issuing a leaf", err)
	}
	if _, err := s.client.Install(ctx, req); err != nil {
		return warden.Wrap("installing a leaf", api.FromError(err))
	}
	s.d.cfg.Logger.Info("renewed leaf", "node_id", s.peer.NodeID, "reason", reason)
	return nil
}
