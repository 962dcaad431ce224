// Package intern lets the tasks in the state share equal values, to save memory.
package intern

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// Specs interns task specs, so that equal tasks of a service share one spec in memory. Otherwise
// 10,000 tasks that were decoded from commands or a snapshot would hold 10,000 copies. Sharing is
// safe because records are immutable. The zero value is ready to use. Specs is not safe for
// concurrent use.
type Specs struct {
	known map[string][]knownSpec // by service ID, at most specsPerService each, the newest last
	names map[string]string      // interned IDs and names of services and nodes, at most namesMax
	buf   []byte
}

const namesMax = warden.NodesMax + 2*warden.ServicesMax

// specsPerService is the most specs that are cached for one service. During an update a service has
// two.
const specsPerService = 4

type knownSpec struct {
	spec *api.TaskSpec
	// encoded is the deterministic encoding of spec. Comparing encodings is cheaper than
	// proto.Equal.
	encoded []byte
}

// name interns text. Strings that share their memory compare faster, which helps code that scans
// many tasks.
func (s *Specs) name(text string) string {
	known, ok := s.names[text]
	if ok {
		return known
	}
	if s.names == nil || len(s.names) >= namesMax {
		s.names = map[string]string{}
	}
	s.names[text] = text
	return text
}

// Forget drops the cached specs of a removed service. It may be called repeatedly.
func (s *Specs) Forget(serviceID string) { delete(s.known, serviceID) }

// Intern replaces the spec, the service's ID and name, and the node ID of next with equal shared
// values, just before next is stored. old is the stored version of the task, or nil.
func (s *Specs) Intern(old, next *api.Task) {
	next.ServiceId, next.ServiceName, next.NodeId = s.name(next.ServiceId), s.name(next.ServiceName), s.name(next.NodeId)
	if next.GetSpec() == nil || next.Spec == old.GetSpec() {
		return
	}
	all := s.known[next.GetServiceId()]
	if slices.ContainsFunc(all, func(known knownSpec) bool { return known.spec == next.Spec }) {
		return
	}
	var err error
	s.buf, err = proto.MarshalOptions{Deterministic: true}.MarshalAppend(s.buf[:0], next.Spec)
	if err != nil {
		return
	}
	for _, known := range all {
		if bytes.Equal(known.encoded, s.buf) {
			next.Spec = known.spec
			return
		}
	}
	// A full cache holds specs of removed services, so start over.
	if s.known == nil || len(s.known) >= warden.ServicesMax {
		s.known = map[string][]knownSpec{}
	}
	s.known[next.GetServiceId()] = append(all[max(0, len(all)+1-specsPerService):], knownSpec{next.Spec, bytes.Clone(s.buf)})
}
