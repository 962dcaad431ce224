package keeper

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"time"

	"warden"
	"warden/api"
	"warden/internal/sensitive"
)

// svid is a certificate with its key. Apart from the wiping of the key, it never changes.
type svid struct {
	cert            []byte          // in PEM
	key             sensitive.Bytes // in PEM
	issuer          []byte          // the key identifier of the CA
	issued, expires time.Time
	company         companyCert
}

func newSVID(cert *x509.Certificate, key sensitive.Bytes, company companyCert) *svid {
	return &svid{certPEM(cert.Raw), key, bytes.Clone(cert.AuthorityKeyId), cert.NotBefore.Add(warden.LeafBackdate), cert.NotAfter, company}
}

// due returns when s must be renewed, in the managers' time. s may be nil. An SVID is due just
// before a third of its lifetime has passed, so that a task always has two thirds left. An SVID is
// due at once if the signing CA or the lifetime has changed, or if the SVID is not valid yet.
func (s *svid) due(req *api.IdentifyRequest) time.Time {
	now, ttl := time.Unix(0, req.TimeNs), time.Duration(req.TtlNs)
	if s == nil {
		return now
	}
	lifetimeChanged := s.expires.Sub(s.issued) != ttl
	notValidYet := s.issued.Sub(now) > warden.LeafBackdate
	if !s.fromSigningCA(req) || lifetimeChanged || notValidYet {
		return now
	}
	return s.issued.Add(ttl/3 - ttl/100)
}

// fromSigningCA reports whether s is from the CA that the request names as the one that signs.
func (s *svid) fromSigningCA(req *api.IdentifyRequest) bool {
	return bytes.Equal(s.issuer, req.SignerKeyId)
}

// pendingKey is a key whose SVID has not arrived yet.
type pendingKey struct {
	public  []byte          // an uncompressed point
	private sensitive.Bytes // in PEM
}

func newKey() (*pendingKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	public, err := key.PublicKey.Bytes()
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	defer clear(der)
	return &pendingKey{public, sensitive.New(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))}, err
}

func (p *pendingKey) matches(cert *x509.Certificate) bool {
	pub, ok := cert.PublicKey.(*ecdsa.PublicKey)
	if !ok {
		return false
	}
	point, err := pub.Bytes()
	return err == nil && bytes.Equal(point, p.public)
}

// review adds the task's part to the reply. The caller holds Keeper.mu.
func (t *Task) review(req *api.IdentifyRequest, company companyOffer, reply *api.IdentifyReply, now time.Time) (err error) {
	defer t.wake()
	// SVIDs that are nearly due are renewed too, so that one call serves many tasks.
	due, soon := t.svid.due(req), time.Unix(0, req.TimeNs+req.TtlNs/30)
	if t.reviewCompany(req, company, now) {
		due = time.Unix(0, req.TimeNs)
	}
	if !t.wanted || due.After(soon) {
		t.dropPending()
		t.trouble = nil
		if t.wanted {
			reply.DueNs = earlier(reply.DueNs, due)
		}
		reply.Settled = reply.Settled && t.settled(req)
		return nil
	}
	reply.Settled = false
	if err := checkClock(req, now, t.svid); err != nil {
		t.dropPending()
		t.trouble = err
		return nil
	}
	if now.Before(t.retry) || len(reply.Keys) == warden.IdentityBatchMax {
		return nil
	}
	// A key is sent again until its answer arrives, because a session can end at any moment.
	if t.pending == nil {
		t.pending, err = newKey()
		if err != nil {
			return warden.Recode(warden.CodeInternal, "creating a key", err)
		}
	}
	reply.Keys = append(reply.Keys, &api.TaskKey{TaskId: t.id, PublicKey: t.pending.public})
	return nil
}

// settled reports whether the node may confirm a rotation's step, as far as this task is concerned.
// The caller holds Keeper.mu, and has found that no new SVID is due for the task.
func (t *Task) settled(req *api.IdentifyRequest) bool {
	if t.svid == nil {
		return true
	}
	return t.svid.fromSigningCA(req) && !t.awaited()
}

// checkClock returns CodeClock if this node's clock and the leader's clock differ too much for a
// new SVID. has is the task's present SVID, or nil.
//
// Either clock may be the wrong one. To a node that is behind, the new SVID is not valid yet. Such
// a node therefore renews only when the present SVID has less than a third of its lifetime left, or
// when another CA signs.
func checkClock(req *api.IdentifyRequest, now time.Time, has *svid) error {
	leader, third := time.Unix(0, req.TimeNs), time.Duration(req.TtlNs)/3
	skew := now.Sub(leader)
	if skew.Abs() <= warden.LeafBackdate {
		return nil
	}
	isAhead := skew > 0
	if has != nil && skew.Abs() <= third {
		mustRenew := has.expires.Sub(leader) < third || !has.fromSigningCA(req)
		if isAhead || mustRenew {
			return nil
		}
	}
	// The text has no exact skew, because each change of a task's status goes into the log.
	side := "behind"
	if isAhead {
		side = "ahead of"
	}
	return warden.Errorf(warden.CodeClock, "", "the node's clock is more than %s %s the leader's clock: correct the wrong clock", warden.FormatSpan(warden.LeafBackdate), side)
}

// install takes a manager's answer to the pending key. The caller holds Keeper.mu.
func (t *Task) install(answer *api.TaskSVID, company companyOffer, now time.Time) {
	if t.pending == nil {
		return
	}
	cert, err := parseCert(answer.Cert)
	switch {
	case len(answer.Cert) == 0:
		err = warden.Errorf(warden.CodeDenied, "", "the manager refused: %s", answer.Refusal)
	case err == nil && !t.pending.matches(cert):
		err = warden.Errorf(warden.CodeInvalid, "", "the manager sent a certificate for another key")
	}
	t.trouble = err
	if err != nil {
		t.dropPending()
		t.retry = now.Add(refusalPause)
		return
	}
	if t.svid != nil {
		t.svid.key.Wipe()
	}
	t.svid, t.pending = newSVID(cert, t.pending.private, company.take(answer, cert)), nil
}

func (t *Task) dropPending() {
	if t.pending != nil {
		t.pending.private.Wipe()
		t.pending = nil
	}
}
