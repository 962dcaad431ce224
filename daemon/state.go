package daemon

import (
	"sync"

	"warden"
	"warden/agent"
	"warden/autolock"
	"warden/ca"
	"warden/guard/ledger"
	"warden/internal/courier"
	"warden/manager"
)

// States of a daemon, as Info reports them.
const (
	StateUninitialized = "uninitialized"
	StateLocked        = "locked"
	StateRunning       = "running"
	StateEvicted       = "evicted"
)

// snapshot is the state of the node at one moment. Each pointer may be nil.
type snapshot struct {
	state    string
	message  string
	locked   *autolock.KeyFile // set only while the node is locked
	inbox    *courier.Inbox    // receives the unlock key while the node is locked
	identity *identity
	manager  *manager.Manager
	lockLoop *lockLoop // set while manager is set
	agent    *agent.Agent
}

// lockedWorker returns the key file of a sealed worker that its TPM has not opened yet, or nil.
func (s snapshot) lockedWorker() *autolock.KeyFile {
	if s.locked != nil && s.locked.Role == ca.RoleWorker {
		return s.locked
	}
	return nil
}

// workerIsLocked is the error of a call that a locked worker cannot answer.
func workerIsLocked(op string) error {
	return warden.Hint(warden.Errorf(warden.CodeLocked, op, "this worker is locked, because its TPM has not opened its keys"),
		"`wardenctl status` says why")
}

// nodeState holds the current snapshot. Anybody may read it, but only the holder of Daemon.op
// changes it.
type nodeState struct {
	mu      sync.Mutex // guards current
	current snapshot
}

func (n *nodeState) now() snapshot {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.current
}

func (n *nodeState) set(change func(*snapshot)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change(&n.current)
}

// parts returns the node's identity, manager and agent as of one moment. Each may be nil.
func (n *nodeState) parts() (*identity, *manager.Manager, *agent.Agent) {
	s := n.now()
	return s.identity, s.manager, s.agent
}

// ledger returns the node's ledger, or nil unless the node is guarded and in a cluster.
func (n *nodeState) ledger() *ledger.Ledger {
	if i := n.now().identity; i != nil {
		return i.ledger
	}
	return nil
}

// fresh returns CodeInitialized if this node already belongs to a cluster.
func (n *nodeState) fresh(op string) error {
	if s := n.now(); s.state == StateLocked || s.identity != nil {
		return warden.Hint(warden.Errorf(warden.CodeInitialized, op, "this node belongs to a cluster already"),
			"`wardenctl status` shows that cluster. "+
				"To change clusters, first run `wardenctl swarm leave`, which stops this node's tasks and deletes its keys")
	}
	return nil
}

// inForce returns the address at which other nodes are told to dial the manager with this ID.
func (s snapshot) inForce(id string) string {
	if s.manager != nil {
		if n := s.manager.Store().View().Node(id); n != nil {
			return n.Address
		}
	}
	return s.identity.manager(id).GetAddress()
}
