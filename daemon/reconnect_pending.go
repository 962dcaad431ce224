package daemon

import (
	"context"
	"encoding/json"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"warden/internal/chans"
	"warden/internal/durable"
)

const (
	// pendingFile holds a pendingList.
	pendingFile    = "identity/reconnect.json"
	pendingFileMax = 64 << 10
	// pendingMax limits the pending addresses. The oldest one makes room for a new one.
	pendingMax = 16
	// pendingFor is how long a node that has a session keeps its pending addresses. The operator
	// may have named the new manager before switching the old ones off.
	pendingFor = 24 * time.Hour
)

// pendingList has the addresses from `swarm reconnect` at which the node has not accepted a manager
// yet. They are not trusted: each handshake verifies the manager as usual.
type pendingList struct {
	Addresses []string  // newest first
	Given     time.Time // when the newest address was given
}

// pendingAddresses keeps a pendingList in memory and on disk. Safe for concurrent use.
type pendingAddresses struct {
	path  string
	added chan struct{} // capacity 1
	last  outcome       // of the last attempt to use the addresses

	mu   sync.Mutex // guards list; held while the file is written
	list pendingList
}

// openPending reads pendingFile. A missing or damaged file yields no addresses.
func openPending(dir string) *pendingAddresses {
	p := &pendingAddresses{path: filepath.Join(dir, pendingFile), added: make(chan struct{}, 1)}
	if data, err := durable.ReadPrivate(p.path, pendingFileMax); err != nil || json.Unmarshal(data, &p.list) != nil {
		p.list = pendingList{}
	}
	return p
}

func (p *pendingAddresses) get() pendingList {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.list
}

// add durably stores an address. why is the reason for which the node cannot use it yet.
func (p *pendingAddresses) add(address string, why error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	others := slices.DeleteFunc(slices.Clone(p.list.Addresses), func(other string) bool { return other == address })
	next := pendingList{append([]string{address}, others[:min(len(others), pendingMax-1)]...), time.Now()}
	data, err := json.Marshal(next)
	if err == nil {
		err = durable.WriteFile(p.path, append(data, '\n'), 0o600)
	}
	if err != nil {
		return err
	}
	p.list = next
	p.last.set(why)
	chans.Notify(p.added)
	return nil
}

// forget removes all addresses.
func (p *pendingAddresses) forget() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.list.Addresses) == 0 {
		return nil
	}
	p.list = pendingList{}
	return durable.RemoveAll(p.path)
}

// await waits until there is an address. It returns false if ctx ends first.
func (p *pendingAddresses) await(ctx context.Context) bool {
	for len(p.get().Addresses) == 0 {
		select {
		case <-ctx.Done():
			return false
		case <-p.added:
		}
	}
	return true
}
