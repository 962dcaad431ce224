package clusterhealth

import (
	"cmp"
	"math"
	"slices"

	"warden/api"
)

// SeenSecret is a secret that evicted nodes had.
type SeenSecret struct {
	Secret   *api.Secret
	upTo     uint64   // the nodes had all versions up to this one
	versions []uint64 // further versions that they had
	Earlier  bool     // they had only a removed secret of the same name
}

// Had reports whether the nodes had the version.
func (s *SeenSecret) Had(version uint64) bool {
	return version <= s.upTo || slices.Contains(s.versions, version)
}

// Current reports whether the nodes had the current version.
func (s *SeenSecret) Current() bool { return s.Had(s.Secret.GetCurrentVersion()) }

// SeenBy returns the existing secrets of which an evicted node had a version, sorted by name.
func SeenBy(evicted []*api.RemoveNodeReply, secrets []*api.Secret) []*SeenSecret {
	all := slices.ContainsFunc(evicted, (*api.RemoveNodeReply).GetAllSecrets)
	had, names := map[string]*SeenSecret{}, map[string]bool{}
	for _, r := range evicted {
		for _, e := range r.GetExposures() {
			x := had[e.GetSecretId()]
			if x == nil {
				x = &SeenSecret{}
				had[e.GetSecretId()] = x
			}
			names[e.GetSecretName()] = true
			x.versions = append(x.versions, e.GetVersion())
			if r.GetOlderExposures() > 0 { // the reply does not list the older versions
				x.upTo = max(x.upTo, e.GetVersion())
			}
		}
	}
	var seen []*SeenSecret
	for _, s := range slices.SortedFunc(slices.Values(secrets), func(a, b *api.Secret) int { return cmp.Compare(a.GetName(), b.GetName()) }) {
		x := had[s.GetId()]
		if x == nil && names[s.GetName()] {
			x = &SeenSecret{Earlier: true}
		}
		if all && !s.GetGuarded() { // A manager has only the ciphertext of a guarded secret.
			x = &SeenSecret{upTo: math.MaxUint64}
		}
		if x != nil {
			x.Secret = s
			seen = append(seen, x)
		}
	}
	return seen
}
