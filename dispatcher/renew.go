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

// Backoff for retrying a failed renewal.
const (
	renewBackoffMin = 500 * time.Millisecond
	renewBackoffMax = time.Minute
)

// renewErrorMax limits the error text of a failed renewal, in bytes. The node controls part of that
// text, and one report must have room for the texts of all nodes.
const renewErrorMax = 240

// RenewAt returns when and why to renew the leaf of p. Pure.
//
// A leaf is normally renewed after two thirds of its lifetime, minus a jitter of up to 10 % of the
// lifetime. The jitter depends on the node ID and the leaf, so that nodes that joined together do
// not renew together.
//
// The result is now if the leaf has expired, if an earlier renewal was not finished, if the role,
// the zone or the issuing CA has changed, or if managers need new keys. If the lifetime of new
// leaves has changed since this leaf was issued, the result is within RenewSpread of that change.
func RenewAt(node *api.Node, cluster *api.Cluster, p Peer, now time.Time) (at time.Time, reason warden.Reason) {
	issued := p.NotBefore.Add(warden.LeafBackdate) // NotBefore is backdated by this much.
	if issued.After(p.NotAfter) {
		issued = p.NotBefore
	}
	next := node.GetNextKeyHash()
	switch {
	case cluster.GetRestore() != nil && node.GetLeafRole() == api.Role_ROLE_UNSPECIFIED:
		return now, warden.Reason{Class: "issuer", Text: "the cluster was restored from a backup"}
	case p.RootLeft:
		return now, warden.Reason{Class: "issuer", Text: "the root CA was replaced"}
	// The leaf is not valid yet. The record's time is also before the leaf's start, so the cause is
	// not just that this manager's clock is behind.
	case now.Before(p.NotBefore) && node.GetMeta().GetUpdatedNs() < p.NotBefore.UnixNano():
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
// issued, and differs from the lifetime of that leaf. The leaf was issued no later than the time
// latest. It was issued earlier if its CA was too new to allow the full backdating.
func hasOldLifetime(cluster *api.Cluster, p Peer, latest time.Time) bool {
	const slack = time.Second // Times in certificates are whole seconds.
	changed := time.Unix(0, cluster.GetLeafTtlChangedNs())
	// This is when the leaf was issued, assuming that it has the new lifetime.
	issued := p.NotAfter.Add(-time.Duration(cluster.GetLeafTtlNs()))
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
		// If the leaf ends together with a CA, then the CA's expiry cut it short, and its end says
		// nothing about the lifetime.
		if err != nil || above.NotAfter.Equal(p.NotAfter) {
			return false
		}
		clipped = clipped || above.NotBefore.Equal(p.NotBefore)
	}
	return clipped
}

// NeedsApproval reports whether an operator must approve the renewal of p's leaf. An approval is
// needed if the leaf expired more than warden.ExpiredKept ago or its root has been retired, unless
// the node is a manager or its key is approved already. After a restore, every node needs one.
// Pure.
func NeedsApproval(node *api.Node, p Peer, now time.Time) bool {
	away := p.RootLeft || now.After(p.NotAfter.Add(warden.ExpiredKept))
	return node.GetRestored() || away && !node.RenewsAlone() && !(bytes.Equal(node.GetKeyHash(), p.KeyHash[:]) && node.Approved(now))
}

func (s *session) needsApproval() bool {
	return NeedsApproval(s.d.cfg.Store.View().Node(s.peer.NodeID), s.peer, time.Now())
}

// Waiting returns the IP addresses of the nodes that have a session with this manager and need an
// approval, by node ID.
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

// renew renews the leaf when it is due, and retries after failures. It then ends the session, and
// the node dials again with the new leaf.
func (s *session) renew(ctx context.Context) error {
	backoff := renewBackoffMin
	var notBefore time.Time // earliest time for a retry
	var stateTime int64
	for ctx.Err() == nil {
		now, v := time.Now(), s.d.cfg.Store.View()
		// The cluster's time was reset, which removes the cause of the failures. Retry at once.
		if v.Time() < stateTime {
			backoff, notBefore = renewBackoffMin, time.Time{}
		}
		stateTime = v.Time()
		node, cluster := v.Node(s.peer.NodeID), v.Cluster()
		// Wait for the approval. If a record is missing, the door will close the connection.
		if node == nil || cluster == nil || NeedsApproval(node, s.peer, now) {
			s.awaitKick(ctx, warden.LeaseHold)
			continue
		}
		at, reason := s.renewAt(node, cluster, now)
		if at.Before(notBefore) {
			at = notBefore
		}
		if wait := at.Sub(now); wait > 0 {
			s.awaitKick(ctx, wait)
			continue
		}
		if node.EffectiveRole() != api.Role_ROLE_MANAGER {
			s.d.renewals.await(ctx) // The turn ends when the node's next session replaces this one.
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

// After a rotation, all nodes need a new leaf at once. Their handshakes would leave raft no time
// for its heartbeats, so only renewalsAtOnce workers renew concurrently.
const (
	renewalsAtOnce = 16
	renewalTurn    = time.Second // longest time that a slow node can hold its turn
)

// awaitKick waits until the store changes, d has passed or ctx ends.
func (s *session) awaitKick(ctx context.Context, d time.Duration) {
	select {
	case <-s.renewKick:
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// renewOnce performs one renewal. It gets a CSR from the node, commits the new key, and installs
// the new leaf on the node.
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
