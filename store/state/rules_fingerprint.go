package state

import (
	"slices"

	"warden"
	"warden/api"
	"warden/policy"
)

// This file stores the fingerprints of stolen values, and lists a version that brings such a value
// back. The leader makes and compares the fingerprints; see package internal/keys/fingerprint.

// Fingerprinted returns the exposures with a fingerprint whose secret had the name of s. For a
// registry login, it returns those of the same registry.
func (v *View) Fingerprinted(s *api.Secret) []*api.Exposure {
	named := list[*api.Exposure](v.txn(), api.Kind_KIND_EXPOSURE, byName, fingerprintKey(s.GetName(), s.GetLogin().GetRegistry()))
	return slices.DeleteFunc(named, func(e *api.Exposure) bool { return e.GetFingerprint() == nil })
}

// fingerprintKey is the key of an exposure in the index byName. That index has the exposures with a
// fingerprint, and the repeats: exposures of versions that hold a stolen value again. A login's key
// cannot collide with a secret's, because no secret's name has a space.
func fingerprintKey(secretName, registry string) string {
	if registry != "" {
		return "login " + registry
	}
	return secretName
}

// Exposure returns the record that the node got the version, or nil.
func (v *View) Exposure(nodeID string, version *api.SecretVersion) *api.Exposure {
	id := ExposureID(nodeID, version.GetSecretId(), version.GetVersion())
	return first[*api.Exposure](v.txn(), api.Kind_KIND_EXPOSURE, byID, id)
}

// Had reports whether the removed node is known to have had the value of the version.
func (v *View) Had(t *api.Tombstone, version *api.SecretVersion) bool {
	e := v.Exposure(t.GetId(), version)
	if e.GetSameValue() {
		return true
	}
	// After a restore, a later value can get the number of a version that the node had.
	if version.GetMeta().GetCreatedNs() > t.GetRemovedNs() {
		return false
	}
	managersKnowIt := !v.Secret(version.GetSecretId()).GetGuarded()
	return e != nil || (t.GetWasManager() && managersKnowIt)
}

// setFingerprint applies a SetFingerprint. The exposure keeps its metadata, because the time of its
// last update says when the theft ended.
func setFingerprint(x *tx, set *api.SetFingerprint) error {
	if x.version() < warden.FingerprintsVersion {
		return errUnknownOperation
	}
	if len(set.GetFingerprint().GetSealed()) == 0 {
		return invalid("the fingerprint is empty")
	}
	if set.GetFingerprint().GetKeysetGeneration() != x.cluster().GetKeysetGeneration() {
		return warden.Errorf(warden.CodeConflict, "", "the fingerprint is sealed under a keyset that was replaced")
	}
	e := as[*api.Exposure](x.find(api.Kind_KIND_EXPOSURE, set.GetExposureId()))
	if e == nil {
		return nil
	}
	next := api.Shallow(e)
	next.Fingerprint = set.GetFingerprint()
	x.mark(api.Kind_KIND_EXPOSURE, next)
	return nil
}

// repeatTheft applies a RepeatTheft, which puts the version on the list of stolen values.
func repeatTheft(x *tx, r *api.RepeatTheft) error {
	if x.version() < warden.FingerprintsVersion {
		return errUnknownOperation
	}
	thief := as[*api.Tombstone](x.find(api.Kind_KIND_TOMBSTONE, r.GetNodeId()))
	if !thief.GetCompromised() {
		return invalid("the node was not removed as compromised")
	}
	if x.find(api.Kind_KIND_SECRET_VERSION, SecretVersionID(r.GetSecretId(), r.GetVersion())) == nil {
		return nil
	}
	s := as[*api.Secret](x.find(api.Kind_KIND_SECRET, r.GetSecretId()))
	id := ExposureID(thief.GetId(), s.GetId(), r.GetVersion())
	old := x.find(api.Kind_KIND_EXPOSURE, id)
	next := &api.Exposure{Id: id, NodeId: thief.GetId(), SecretId: s.GetId(), SecretName: s.GetName(), Version: r.GetVersion(),
		Registry: s.GetLogin().GetRegistry(), SameValue: true, Fingerprint: as[*api.Exposure](old).GetFingerprint()}
	next.Theft = theftOf(x, next, thief)
	dropRepeats(x, next)
	x.store(api.Kind_KIND_EXPOSURE, old, next)
	return nil
}

// dropRepeats removes the earlier repeats of the secret whose versions are gone, because next keeps
// the secret on the list. A deployer could otherwise fill the state, beyond any quota.
func dropRepeats(x *tx, next *api.Exposure) {
	key := fingerprintKey(next.GetSecretName(), next.GetRegistry())
	for _, e := range list[*api.Exposure](x.txn, api.Kind_KIND_EXPOSURE, byName, key) {
		isRepeat := e.GetNodeId() == next.GetNodeId() && e.GetFingerprint() == nil
		if isRepeat && !exposedExists(x, e) {
			x.remove(api.Kind_KIND_EXPOSURE, e)
		}
	}
}

// declassify applies an EndTheft which says that the stolen value is not confidential.
func declassify(x *tx, end *api.EndTheft) error {
	e := as[*api.Exposure](stolenRecord(x.find, end))
	if e == nil {
		return errListChanged
	}
	next := api.Shallow(e)
	next.Theft, next.NotConfidential = nil, true
	x.store(api.Kind_KIND_EXPOSURE, e, next)
	return nil
}

// repeatTheft requires the right to change the secret.
func (g *guard) repeatTheft(r *api.RepeatTheft) error {
	s := as[*api.Secret](g.find(api.Kind_KIND_SECRET, r.GetSecretId()))
	if s == nil || g.version() < warden.FingerprintsVersion {
		return g.require(policy.Administer, "")
	}
	return g.file(s)
}
