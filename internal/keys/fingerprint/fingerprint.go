// Package fingerprint recognises a stolen value by its content, also after its version is gone.
//
// A fingerprint (api.Fingerprint) holds SHA-256 digests, sealed under the cluster's keyset. It is
// stored in the exposure of a compromised node. The leader makes it in a separate command right
// after the eviction, because applying a command can open no secret. A value that was deleted
// before that has none, and neither has a value of a guarded zone, which managers cannot open.
//
// A match tells whether a guess is right. Callers must therefore authorise and audit [Thieves] like
// the comparison with a secret's current value.
package fingerprint

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"slices"
	"unicode/utf8"

	"warden"
	"warden/api"
	"warden/internal/textfile"
	"warden/secrets"
	"warden/store/state"
)

// purpose binds sealed digests to their use. See secrets.Keyset.Seal.
const purpose = "stolen-value-digests"

// digestOf returns the digest of a value. An editor may save a password with another encoding or
// other line ends, so these do not count, and neither does white space around a text.
func digestOf(value []byte) []byte {
	text := textfile.Decode(value)
	defer clear(text)
	// Decoding maps different binary values to one text.
	isText := !bytes.ContainsRune(text, utf8.RuneError)
	if isText {
		value = bytes.ReplaceAll(bytes.TrimSpace(text), []byte("\r\n"), []byte("\n"))
		defer clear(value)
	}
	sum := sha256.Sum256(value)
	return sum[:]
}

// contains reports whether digest is one of the concatenated digests.
func contains(digests, digest []byte) bool {
	found := 0
	for one := range slices.Chunk(digests, sha256.Size) {
		found |= subtle.ConstantTimeCompare(one, digest)
	}
	return found == 1
}

// Open returns the digests in the fingerprint of an exposure. The caller wipes them. Errors:
// CodeCorrupt.
func Open(ks *secrets.Keyset, clusterID string, e *api.Exposure) ([]byte, error) {
	digests, err := ks.Open(e.Fingerprint.Sealed, clusterID, purpose, e.Id)
	return digests, warden.Wrap("opening the fingerprint of a stolen value of secret "+warden.Clip(e.SecretName), err)
}

// Comparable returns the exposures with whose fingerprints a value of the secret may be compared.
// It includes a stolen value only if whoever may write s could also have written the stolen secret,
// so that nobody gains a way to test guesses. A secret of the same name in another zone gets none.
func Comparable(v *state.View, s *api.Secret, byAdmin bool) []*api.Exposure {
	if s.GetConfig() || s.GetGuarded() {
		return nil
	}
	return slices.DeleteFunc(v.Whole().Fingerprinted(s), func(e *api.Exposure) bool {
		if e.SecretId == s.Id {
			return false
		}
		// The secret was created anew.
		hasTheRight := byAdmin || !e.Fingerprint.Protected
		return !hasTheRight || !covers(s.Zones, e.Fingerprint.Zones)
	})
}

// covers reports whether a secret with the zones outer may enter each of the zones inner. An empty
// list stands for all zones.
func covers(outer, inner []string) bool {
	if len(outer) == 0 || len(inner) == 0 {
		return len(outer) == 0
	}
	return !slices.ContainsFunc(inner, func(zone string) bool { return !slices.Contains(outer, zone) })
}

// Thieves returns the IDs of the nodes that had the value, among those of the exposures. Errors:
// CodeCorrupt.
func Thieves(c *api.Cluster, exposures []*api.Exposure, value []byte) (nodeIDs []string, err error) {
	if len(exposures) == 0 {
		return nil, nil
	}
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return nil, err
	}
	digest := digestOf(value)
	defer clear(digest)
	for _, e := range exposures {
		digests, err := Open(ks, c.Id, e)
		if err != nil {
			return nil, err
		}
		if contains(digests, digest) && !slices.Contains(nodeIDs, e.NodeId) {
			nodeIDs = append(nodeIDs, e.NodeId)
		}
		clear(digests)
	}
	return nodeIDs, nil
}

// Repeat returns the operation which records that the node had the value of a version.
func Repeat(nodeID, secretID string, version uint64) *api.Operation {
	repeat := &api.RepeatTheft{NodeId: nodeID, SecretId: secretID, Version: version}
	return &api.Operation{Of: &api.Operation_RepeatTheft{RepeatTheft: repeat}}
}
