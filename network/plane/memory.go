package plane

import (
	"bufio"
	"errors"
	"io"
	"iter"
	"maps"
	"sync"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/network"
)

// memory is the daemon's copy of the network state. The daemon uses it to restart the network
// process while no manager is reachable. The copy is never written to disk.
type memory struct {
	mu    sync.Mutex // guards state
	state network.State
}

// take merges sets into the copy. It ignores an invalid set, which the process also rejects.
func (m *memory) take(sets ...*api.NetworkSet) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, set := range sets {
		_, _ = m.state.Take(set)
	}
}

// takeAhead merges a set into the copy if the set must not wait for the rest of its batch.
func (m *memory) takeAhead(set *api.NetworkSet) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if removal := m.state.Ahead(set); removal != nil {
		_, _ = m.state.Take(removal)
	}
}

// fits reports whether the copy has the same scopes and indexes as have. If it does not, fits
// clears the copy, because a partial copy could be mistaken for a complete one.
func (m *memory) fits(have map[string]uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if maps.Equal(m.state.Have(), have) {
		return true
	}
	m.state = network.State{}
	return len(have) == 0
}

func (m *memory) clear() { m.fits(nil) }

// write sends the copy to a newly started process.
func (m *memory) write(w io.Writer) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	buffered := bufio.NewWriter(w)
	for set := range sets(&m.state) {
		if _, err := protodelim.MarshalTo(buffered, set); err != nil {
			return err
		}
	}
	return buffered.Flush()
}

// read decodes the output of memory.write, and calls take with each set.
func read(r io.Reader, take func(*api.NetworkSet) error) error {
	for buffered := bufio.NewReader(r); ; {
		set := &api.NetworkSet{}
		err := protodelim.UnmarshalOptions{MaxSize: warden.MessageMax}.UnmarshalFrom(buffered, set)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = take(set)
		}
		if err != nil {
			return err
		}
	}
}

// setBytes is the size at which the function sets starts a new set.
const setBytes = warden.MessageMax / 4

// sets yields the sets that turn an empty state into a copy of s. The last set carries the index of
// s.
func sets(s *network.State) iter.Seq[*api.NetworkSet] {
	return func(yield func(*api.NetworkSet) bool) {
		if s.Index == 0 { // s has not received a complete update yet
			return
		}
		if !yield(&api.NetworkSet{Settings: s.Settings}) {
			return
		}
		for id, scope := range s.Scopes {
			if scope.Index == 0 {
				continue
			}
			piece, size := &api.NetworkScope{Id: id, Whole: true, Network: scope.Network}, 0
			room := func(m proto.Message) bool {
				if size += proto.Size(m); size < setBytes {
					return true
				}
				size = 0
				full := piece
				piece = &api.NetworkScope{Id: id}
				return yield(&api.NetworkSet{Scopes: []*api.NetworkScope{full}})
			}
			for _, p := range scope.Peers {
				if piece.PutPeers = append(piece.PutPeers, p); !room(p) {
					return
				}
			}
			for _, e := range scope.Services {
				if piece.PutServices = append(piece.PutServices, e); !room(e) {
					return
				}
			}
			for _, t := range scope.Tasks {
				if piece.PutTasks = append(piece.PutTasks, t); !room(t) {
					return
				}
			}
			piece.Index = scope.Index
			if !yield(&api.NetworkSet{Scopes: []*api.NetworkScope{piece}}) {
				return
			}
		}
		yield(&api.NetworkSet{Index: s.Index})
	}
}
