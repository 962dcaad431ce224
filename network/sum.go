package network

import (
	"crypto/sha256"
	"crypto/subtle"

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
	// Marshal fails only for invalid UTF-8, which neither the store nor a set can contain.
	b, _ := proto.MarshalOptions{Deterministic: true}.Marshal(entry)
	hash := sha256.Sum256(b)
	subtle.XORBytes(s[:], s[:], hash[:])
}

// Greeting returns the first acknowledgement of a stream, which gives the manager the index and
// checksum of each scope in s. It hashes every entry.
func (s *State) Greeting() *api.NetworkAck {
	ack := &api.NetworkAck{Have: s.Have(), Sums: map[string][]byte{}}
	for id, scope := range s.Scopes {
		if scope.Index == 0 {
			continue
		}
		var sum Sum
		if scope.Network != nil {
			sum.Toggle(scope.Network)
		}
		toggleAll(&sum, scope.Peers)
		toggleAll(&sum, scope.Services)
		toggleAll(&sum, scope.Tasks)
		ack.Sums[id] = sum[:]
	}
	return ack
}

func toggleAll[T proto.Message](sum *Sum, entries map[string]T) {
	for _, e := range entries {
		sum.Toggle(e)
	}
}
