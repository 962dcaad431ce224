// Package indexkey makes the keys under which the indexes of the state find a record.
package indexkey

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"warden/api"
)

// Folded returns a key that two names share exactly if strings.EqualFold takes them for equal.
func Folded(name string) string {
	return strings.Map(func(r rune) rune {
		least := r
		for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
			least = min(least, other)
		}
		return least
	}, name)
}

// NodeKeys returns the hashes of the node's current key, its next key and the key that it joined
// with.
func NodeKeys(n *api.Node) []string {
	return Hashes(n.GetKeyHash(), n.GetNextKeyHash(), n.GetJoinKeyHash())
}

// Hashes returns the distinct, non-empty hashes in hexadecimal.
func Hashes(hashes ...[]byte) []string {
	var out []string
	seen := map[string]bool{"": true}
	for _, h := range hashes {
		if s := hex.EncodeToString(h); !seen[s] {
			seen[s] = true
			out = append(out, s)
		}
	}
	return out
}

// TunnelKeys returns the hashes of the public keys in hexadecimal.
func TunnelKeys(keys []*api.TunnelKey) []string {
	var hashes [][]byte
	for _, k := range keys {
		h := sha256.Sum256(k.GetPublicKey())
		hashes = append(hashes, h[:])
	}
	return Hashes(hashes...)
}

// Port returns the index key of a host port, such as "80/tcp".
func Port(protocol api.Protocol, port uint32) string {
	return fmt.Sprintf("%d/%s", port, protocol.Word())
}

// Ports returns the distinct ports that the service publishes.
func Ports(s *api.Service) []string {
	var out []string
	for _, p := range s.GetPorts() {
		out = append(out, Port(p.GetProtocol(), p.GetPublished()))
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// SecretIDs returns the distinct IDs of the secrets and configs that a task uses.
func SecretIDs(spec *api.TaskSpec) []string {
	var out []string
	seen := map[string]bool{"": true}
	for _, r := range spec.Files() {
		if id := r.GetSecretId(); !seen[id] {
			seen[id] = true
			out = append(out, id)
		}
	}
	return out
}
