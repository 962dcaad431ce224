package identity

import (
	"crypto/x509"
	"slices"
	"time"

	"warden"
	"warden/api"
)

const (
	// reloadTime is how long a step waits after the last node has confirmed it. A node confirms
	// when it has sent the signals, which is before the programs have loaded their files.
	reloadTime = 2 * time.Second
	// lingerMax limits how long an old CA stays for programs that look at their files only now and
	// then. A shorter overlap shortens this time too.
	lingerMax = 10 * time.Minute
	// compromisedPatience is how long each step waits for late nodes after a compromise. In any
	// rotation, late nodes get at least this much time with a leader.
	compromisedPatience = time.Minute
	// ageOverlap is long, because no operator expects the rotation that a CA's age starts.
	ageOverlap = 30 * 24 * time.Hour
)

// Create gives c a new workload CA in place of all its earlier workload CAs. index is the raft
// index of the state from which c was read.
func Create(c *api.Cluster, index uint64, now time.Time) error {
	cert, sealed, err := newCA(c, now)
	if err != nil {
		return err
	}
	signedTokens := len(c.WorkloadCa.GetTokenKey()) > 0
	// Starting at the index keeps the sequence above that of any CA that the cluster has dropped.
	c.WorkloadCa = &api.WorkloadCA{Sequence: max(index, c.WorkloadCa.GetSequence()+1), Cert: cert, SealedKey: sealed, RemovalsIndex: index,
		Externals: c.WorkloadCa.GetExternals()}
	if signedTokens {
		return AddTokenKeys(c)
	}
	return nil
}

// Rotate starts the rotation that an operator asks for, or calls Create if c has no workload CA.
//
// If a next CA is in the bundle already, outsiders may have fetched it. Rotate then keeps that CA
// and only sets its overlap, counted from now, unless r.Compromised is set. A rotation that is
// marked as compromised never gets an overlap. If an old CA lingers for longer than the new
// overlap, Rotate only shortens that wait.
func Rotate(c *api.Cluster, r *api.IdentityRotation, index uint64, now time.Time) error {
	w, overlap := c.WorkloadCa, time.Duration(r.GetOverlapNs())
	if overlap < 0 || overlap > warden.IdentityOverlapMax {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "an overlap of %s is out of range", overlap),
			"give 0 to "+warden.FormatSpan(warden.IdentityOverlapMax))
	}
	if w == nil {
		return Create(c, index, now)
	}
	if r.GetCompromised() {
		return announce(c, r, now)
	}
	if len(w.NextCert) > 0 {
		if !w.Rotation.Compromised {
			w.Rotation.StepNs, w.Rotation.OverlapNs, w.Rotation.OvertimeNs = now.UnixNano(), r.GetOverlapNs(), 0
		}
		return nil
	}
	lingerTime := min(time.Duration(w.Rotation.GetOverlapNs()), lingerMax)
	if overlap < lingerTime {
		w.Rotation.OverlapNs = r.GetOverlapNs()
		return nil
	}
	return announce(c, r, now)
}

// announce takes the first step of a rotation: a new CA enters the bundle, in place of any other
// next CA. If outside hosts have certificates from that other CA, that CA stays as an old one,
// unless r.Compromised is set. A rotation inherits Compromised from the rotation that it
// interrupts.
func announce(c *api.Cluster, r *api.IdentityRotation, now time.Time) (err error) {
	w := c.WorkloadCa
	if !r.Compromised && signedForOutsiders(w, w.NextCert) {
		w.OldCerts = append(w.OldCerts, w.NextCert)
	}
	w.NextCert, w.SealedNextKey, err = newCA(c, now)
	if err != nil {
		return err
	}
	if len(w.TokenKey) > 0 {
		w.NextTokenKey, w.SealedNextTokenKey, err = newTokenKey(c)
		if err != nil {
			return err
		}
	}
	r = api.Clone(r)
	r.Compromised = r.Compromised || w.Rotation.GetCompromised()
	r.Slowed = r.Slowed || w.Rotation.GetSlowed()
	if r.Compromised {
		r.OverlapNs, r.Slowed = 0, false
	}
	r.StepNs, w.Rotation = now.UnixNano(), r
	w.OldCerts = w.OldCerts[max(0, len(w.OldCerts)+2-warden.IdentityBundleMax):]
	w.OldTokenKeys = w.OldTokenKeys[max(0, len(w.OldTokenKeys)-len(w.OldCerts)):]
	w.Sequence++
	return nil
}

// Exposes reports whether a removed node calls for a new workload CA. A manager knew the CA's key.
// A compromised worker may have given SVIDs away, and no revocation list exists for them.
func Exposes(t *api.Tombstone) bool {
	svidsMayBeStolen := t.GetCompromised() && t.GetHadIdentity()
	return t.GetWasManager() || svidsMayBeStolen
}

// awaitsRotation reports whether a removed node calls for a new workload CA, and no rotation has
// answered its removal yet.
func awaitsRotation(w *api.WorkloadCA, t *api.Tombstone) bool {
	return t.GetMeta().GetIndex() > w.RemovalsIndex && Exposes(t)
}

// Due returns the rotation that the removed nodes or the CA's age call for, or nil.
func Due(w *api.WorkloadCA, removed []*api.Tombstone, now time.Time) (r *api.IdentityRotation) {
	if w == nil {
		return nil
	}
	var slowed *api.IdentityRotation
	recent := recentUrgent(w, removed, now)
	for _, t := range removed {
		if !awaitsRotation(w, t) {
			continue
		}
		switch {
		case t.Compromised && !mayStartUrgent(t, recent):
			slowed = &api.IdentityRotation{Reason: "node " + t.Id + " was removed as compromised", OverlapNs: int64(warden.IdentityOverlap), Slowed: true}
		case t.Compromised:
			return &api.IdentityRotation{Reason: "node " + t.Id + " was removed as compromised", Compromised: true}
		default:
			r = &api.IdentityRotation{Reason: "manager " + t.Id + " was removed", OverlapNs: int64(warden.IdentityOverlap)}
		}
	}
	// A slowed rotation waits for the last step of another rotation. It would otherwise inherit
	// that rotation's urgency, or keep the old CA in the bundle.
	awaitsLastStep := w.Rotation != nil && len(w.NextCert) == 0
	if r != nil {
		r.Slowed = slowed != nil
	} else if !awaitsLastStep {
		r = slowed
	}
	bundle := w.Bundle()
	newest, err := x509.ParseCertificate(bundle[len(bundle)-1])
	if err != nil || !lastsThroughOverlap(newest, now) {
		return &api.IdentityRotation{Reason: "the CA was not valid yet, or was at the end of its lifetime"}
	}
	halfway := newest.NotBefore.Add(newest.NotAfter.Sub(newest.NotBefore) / 2)
	if r == nil && now.After(halfway) {
		return &api.IdentityRotation{Reason: "half of the CA's lifetime has passed", OverlapNs: int64(ageOverlap)}
	}
	return r
}

// lastsThroughOverlap reports whether a CA is valid now, and stays valid for ageOverlap and for the
// lifetime of an SVID after that.
func lastsThroughOverlap(cert *x509.Certificate, now time.Time) bool {
	latest := cert.NotAfter.Add(-ageOverlap - warden.IdentityTTLMax)
	return !now.Before(cert.NotBefore) && !now.After(latest)
}

// Start starts the rotation r that Due has returned. index is the raft index of the state from
// which c and removed were read. A next CA has signed no SVID for a stolen worker, so the worker's
// removal keeps that CA. It ends the overlap, unless r is slowed.
func Start(c *api.Cluster, r *api.IdentityRotation, removed []*api.Tombstone, index uint64, now time.Time) error {
	w := c.WorkloadCa
	keyKnown := slices.ContainsFunc(removed, func(t *api.Tombstone) bool { return t.GetWasManager() && awaitsRotation(w, t) })
	hasNextCA := len(w.NextCert) > 0
	alreadyUrgent := hasNextCA && w.Rotation.GetCompromised()
	if r.Compromised && !alreadyUrgent {
		chargeUrgent(w, removed, now)
	}
	w.RemovalsIndex = index
	afterTheft := r.Compromised || r.Slowed
	keepsNextCA := hasNextCA && afterTheft && !keyKnown
	if !keepsNextCA {
		return announce(c, r, now)
	}
	switch {
	case alreadyUrgent:
		return nil // The rotation has no overlap to end.
	case r.Slowed:
		w.Rotation.Slowed = true
	default:
		w.Rotation = &api.IdentityRotation{Reason: r.Reason, StepNs: now.UnixNano(), Compromised: true}
	}
	return nil
}

// StepTimes returns when the rotation that is under way may take its next step, and when it takes
// that step in spite of late nodes. Without the second time, one node could keep a CA in the bundle
// for ever.
func StepTimes(c *api.Cluster) (earliest, latest time.Time) {
	w := c.GetWorkloadCa()
	wait, patience := time.Duration(w.GetRotation().GetOverlapNs()), max(TTL(c, nil), compromisedPatience)
	if len(w.GetNextCert()) == 0 {
		wait = min(wait, lingerMax)
	}
	if w.GetRotation().GetCompromised() {
		patience = compromisedPatience
	}
	began := time.Unix(0, w.GetRotation().GetStepNs())
	return began.Add(wait), began.Add(max(wait, patience))
}

// MayStep reports whether the rotation that is under way takes its next step now. settled is how
// long ago all nodes had confirmed the present step, or 0 if they have not. led is how long the
// cluster has had a leader: after an outage, the nodes need time to return before they count as
// late.
func MayStep(c *api.Cluster, settled, led time.Duration, now time.Time) bool {
	earliest, latest := StepTimes(c)
	nodesAreReady := !now.Before(earliest) && settled >= reloadTime
	patienceHasEnded := !now.Before(latest) && led >= compromisedPatience
	return nodesAreReady || patienceHasEnded
}

// Step takes the next step of the rotation that is under way, and returns the action for the audit
// log. First the next CA begins to sign. Then the old CAs leave the bundle.
func Step(w *api.WorkloadCA, now time.Time) (action string) {
	w.Sequence++
	if len(w.NextCert) == 0 {
		w.OldCerts, w.OldTokenKeys, w.Rotation = nil, nil, nil
		return "finish workload CA rotation"
	}
	w.OldCerts = append(w.OldCerts, w.Cert)
	w.Cert, w.SealedKey, w.NextCert, w.SealedNextKey = w.NextCert, w.SealedNextKey, nil, nil
	if len(w.TokenKey) > 0 {
		w.OldTokenKeys = append(w.OldTokenKeys, w.TokenKey)
		w.TokenKey, w.SealedTokenKey, w.NextTokenKey, w.SealedNextTokenKey = w.NextTokenKey, w.SealedNextTokenKey, nil, nil
	}
	w.Rotation.StepNs, w.Rotation.OvertimeNs = now.UnixNano(), 0
	return "switch workload CA"
}
