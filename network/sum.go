package network

import (
	"crypto/sha256"
	"crypto/subtle"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

// Sum is a checksum of the entries of a scope, in any order. It tells a manager which copy a node has. A raft index alone does not: managers take changes
// in different batches, and a restored backup uses indexes again. Versions that encode an entry differently only cost a node a whole scope.
// It is linear, so it does not resist somebody who chooses many entries.
type Sum [16]byte

// Toggle adds an entry to the sum, or takes it out again.
func (s *Sum) Toggle(entry proto.Message) {
	b, _ := proto.MarshalOptions{Deterministic: true}.Marshal(entry) // fails for text that is not UTF-8, which neither the store nor a set has
	hash := sha256.Sum256(b)
	subtle.XORBytes(s[:], s[:], hash[:])
}

// Greeting returns the first acknowledgement of a stream, which tells a manager what the node has. Cost: it hashes every entry.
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
