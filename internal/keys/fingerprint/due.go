package fingerprint

import (
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/secrets"
	"warden/store/state"
)

// Due returns the operations that make the missing fingerprints, and that seal the others under the
// keyset's newest key. They also list each stored version that has a stolen value under another
// number. The operations may be split into several commands, in their order. v must show all zones.
// The cost is one pass over the exposures of the compromised nodes.
func Due(v *state.View) (ops []*api.Operation, err error) {
	p := planner{v: v, cluster: v.Cluster(), digests: map[string][]byte{}}
	defer p.wipe()
	for _, t := range v.Tombstones() {
		if !t.Compromised {
			continue
		}
		for _, e := range v.ExposuresByNode(t.Id) {
			if err := p.plan(t, e); err != nil {
				return nil, warden.Wrap("making the fingerprints of stolen values", err)
			}
		}
	}
	return p.ops, nil
}

// recheckFor is how long Due compares a new version with the fingerprints of its secret. A version
// that was stored while the fingerprint was being made has not been compared at all.
const recheckFor = 10 * time.Minute

// planner is the state of Due.
type planner struct {
	v       *state.View
	cluster *api.Cluster
	keyset  *secrets.Keyset   // nil until there is work
	digests map[string][]byte // by the ID of a version
	ops     []*api.Operation
}

func (p *planner) wipe() {
	for _, digest := range p.digests {
		clear(digest)
	}
}

// plan adds the operations that one exposure of the compromised node needs.
func (p *planner) plan(t *api.Tombstone, e *api.Exposure) (err error) {
	secret := p.v.Secret(e.SecretId)
	stale := e.Fingerprint != nil && e.Fingerprint.KeysetGeneration != p.cluster.KeysetGeneration
	missing := e.Fingerprint == nil && !e.SameValue && secret != nil && !secret.Guarded
	current := p.v.SecretVersion(e.SecretId, secret.GetCurrentVersion())
	isRecent := current != nil && current.Meta.GetCreatedNs() > p.v.Time()-int64(recheckFor)
	recheck := e.Fingerprint != nil && isRecent && !p.v.Had(t, current)
	if !stale && !missing && !recheck {
		return nil
	}
	if p.keyset == nil {
		p.keyset, err = secrets.ParseKeyset(p.cluster.Keyset)
		if err != nil {
			return err
		}
	}
	if missing {
		return p.create(t, e, secret)
	}
	digests, err := Open(p.keyset, p.cluster.Id, e)
	if err != nil {
		return err
	}
	defer clear(digests)
	if recheck && contains(digests, p.digest(current)) {
		p.ops = append(p.ops, Repeat(t.Id, secret.Id, current.Version))
	}
	if !stale {
		return nil
	}
	return p.seal(e, api.Clone(e.Fingerprint), digests)
}

// create adds the operations for an exposure without a fingerprint. It adds none if the values are
// gone.
func (p *planner) create(t *api.Tombstone, e *api.Exposure, secret *api.Secret) error {
	versions := p.v.SecretVersions(secret.Id)
	var digests []byte
	defer func() { clear(digests) }()
	for _, version := range p.standsFor(t, e, versions) {
		digests = append(digests, p.digest(version)...)
	}
	if len(digests) == 0 {
		return nil
	}
	// The fingerprint comes last, so that an interrupted run leaves the whole work due.
	for _, version := range versions {
		if !p.v.Had(t, version) && contains(digests, p.digest(version)) {
			p.ops = append(p.ops, Repeat(t.Id, secret.Id, version.Version))
		}
	}
	return p.seal(e, &api.Fingerprint{Zones: secret.Zones, Protected: p.v.Protected(secret)}, digests)
}

// standsFor returns the stolen versions that the exposure's fingerprint covers. A manager had every
// version, but only some of them have an exposure. Each of these also stands for the versions down
// to the next exposure.
func (p *planner) standsFor(t *api.Tombstone, e *api.Exposure, versions []*api.SecretVersion) (stolen []*api.SecretVersion) {
	for _, version := range slices.Backward(versions) {
		older := version.Version < e.Version
		if older && p.v.Exposure(t.Id, version) != nil {
			break
		}
		if version.Version <= e.Version && p.v.Had(t, version) {
			stolen = append(stolen, version)
		}
	}
	return stolen
}

// digest returns the digest of a version's value. It returns nil if the version does not open, so
// that one damaged record does not leave the other stolen values without a fingerprint.
func (p *planner) digest(version *api.SecretVersion) []byte {
	if digest, known := p.digests[version.Id]; known {
		return digest
	}
	value, err := secrets.OpenVersion(p.keyset, p.cluster.Id, version.SecretId, version.Version, version.Ciphertext, version.WrappedKey)
	if err != nil {
		return nil
	}
	defer value.Wipe()
	value.Use(func(plain []byte) error {
		p.digests[version.Id] = digestOf(plain)
		return nil
	})
	return p.digests[version.Id]
}

// seal puts the digests into f, and adds the operation that stores f.
func (p *planner) seal(e *api.Exposure, f *api.Fingerprint, digests []byte) error {
	sealed, err := p.keyset.Seal(digests, p.cluster.Id, purpose, e.Id)
	if err != nil {
		return err
	}
	f.Sealed, f.KeysetGeneration = sealed, p.cluster.KeysetGeneration
	set := &api.SetFingerprint{ExposureId: e.Id, Fingerprint: f}
	p.ops = append(p.ops, &api.Operation{Of: &api.Operation_SetFingerprint{SetFingerprint: set}})
	return nil
}
