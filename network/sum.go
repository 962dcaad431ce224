package network

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

// Sum is an order-independent checksum of the entries of a scope. It tells a manager which version
// of the scope a node has. A raft index is not enough for that, because managers apply changes in
// different batches, and a restored backup reuses indexes.
//
// If two releases encode an entry differently, the node merely receives the whole scope again. The
// checksum is linear, so an attacker who controls many entries can forge a collision.
type Sum [16]byte

// Toggle adds an entry to the sum. Toggling the same entry again removes it.
func (s *Sum) Toggle(entry proto.Message) {
	hash := hashOf(entry)
	subtle.XORBytes(s[:], s[:], hash[:])
}

func hashOf(entry proto.Message) [sha256.Size]byte {
	// Marshal fails only for invalid UTF-8, which neither the store nor a set can contain.
	b, _ := proto.MarshalOptions{Deterministic: true}.Marshal(entry)
	return sha256.Sum256(b)
}

// digestEntries is the number of entries from which a scope has a digest. Smaller scopes are cheap
// to send again, and digests of all scopes would not fit into a greeting.
const digestEntries = 1000

// Fingerprints returns the checksum of a scope's entries and, for a large scope, their digest: the
// SHA-256 of the sorted hashes of the entries. Unlike the checksum, the digest cannot be forged,
// but it must be computed anew after each change.
func Fingerprints(entries []proto.Message) (sum Sum, digest []byte) {
	hashes := make([][sha256.Size]byte, len(entries))
	for i, e := range entries {
		hashes[i] = hashOf(e)
		subtle.XORBytes(sum[:], sum[:], hashes[i][:])
	}
	if len(entries) < digestEntries {
		return sum, nil
	}
	slices.SortFunc(hashes, func(a, b [sha256.Size]byte) int { return bytes.Compare(a[:], b[:]) })
	all := sha256.New()
	for i := range hashes {
		all.Write(hashes[i][:])
	}
	return sum, all.Sum(nil)
}

// Greeting returns the first acknowledgement of a stream, which gives the manager the index and
// the fingerprints of each scope in s. It hashes every entry.
func (s *State) Greeting() *api.NetworkAck {
	ack := &api.NetworkAck{Have: s.Have(), Sums: map[string][]byte{}, Digests: map[string][]byte{}}
	for id, scope := range s.Scopes {
		if scope.Index == 0 {
			continue
		}
		entries := slices.Concat(messages(scope.Peers), messages(scope.Services), messages(scope.Tasks))
		if scope.Network != nil {
			entries = append(entries, scope.Network)
		}
		sum, digest := Fingerprints(entries)
		if ack.Sums[id] = sum[:]; digest != nil {
			ack.Digests[id] = digest
		}
	}
	return ack
}

func messages[T proto.Message](entries map[string]T) []proto.Message {
	all := make([]proto.Message, 0, len(entries))
	for _, e := range entries {
		all = append(all, e)
	}
	return all
}
