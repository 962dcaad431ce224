// Package dispatcher is the manager's side of the session with a node. It sends the node its tasks
// and the secrets that they need, receives the states of the tasks, and renews the node's leaf. The
// protocol is defined in api/node.proto.
//
// It does not place tasks, and keeps no state that must survive a restart. It does not write to the
// store: reports go through Config.Report, and new keys through Config.Issue. The caller of Serve
// has already authorised the connection.
//
// Invariants:
//   - The manager calls the node. The node never calls the manager (I5).
//   - A node is sent a secret version only while a task that is assigned to it in the current view
//     needs the version, and the zones of the node, the task and the secret agree (I6). This is
//     checked again for each message.
//   - A node is sent the view of its zone only while it has a task with the read-only API.
//   - A node gets an SVID only for a task that it is meant to run in the current view.
//   - No assignment and no network state is sent while the cluster is held after a restore.
//   - A node's leases are renewed only after a leader with a quorum has noted the request.
//   - Nothing but Evict is sent while Config.MayPush returns false.
//   - A task report is accepted only from the session of the node that the task is assigned to.
//
// The package trusts the store's view. It trusts a node for facts about that node and its tasks, so
// a node can lie only about these. Everything that a node sends is bounded in size, number and
// time.
package dispatcher

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/collector"
	"warden/internal/sensitive"
	"warden/internal/state/allowance"
	"warden/network/feed"
	"warden/store"
	viewfeed "warden/zoneview/feed"
)

// Peer describes the node that dialled in, as the handshake identified it.
type Peer struct {
	NodeID              string
	Zone                string   // the zone in the leaf of this connection
	KeyHash             [32]byte // SHA-256 of the SPKI of the leaf of this connection
	NotBefore, NotAfter time.Time
	IP                  string
	// RenewOnly is set if the leaf has expired but has the recorded key, or if the node returns
	// after a restore. Such a session only renews the leaf, and may need an approval first (see
	// NeedsApproval).
	RenewOnly bool
	// RootLeft is set if the leaf chains to a root that a rotation has retired. It implies
	// RenewOnly.
	RootLeft bool
	// Tombstone is set if the node was removed. The node is then sent one Evict and nothing else.
	Tombstone *api.Tombstone

	// Up is called once, when the node has answered and this session has replaced the node's
	// previous one. It may be nil.
	Up func()
}

// Config holds the dependencies of a Dispatcher. All fields but Cloned, States, Now and CatchUp are
// required. The functions must be safe for concurrent use.
type Config struct {
	NodeID string // this manager's node ID
	Store  interface {
		View() *store.View
		Watch(kinds ...api.Kind) *store.Watcher
	}
	// Open decrypts a secret version. The dispatcher wipes the bytes after use.
	Open func(secretID string, version uint64) (sensitive.Bytes, error)
	// Issue commits the CSR's key as the node's next key, and issues a leaf for it. keyHash
	// identifies the session's current key.
	Issue func(ctx context.Context, nodeID string, keyHash [32]byte, csr []byte, reason string) (*api.InstallRequest, error)
	// Move commits that the node is in its next zone. node is the record from before the node was
	// wiped.
	Move func(ctx context.Context, node *api.Node) error
	// Report sends task states to the leader.
	Report func(ctx context.Context, reports []*api.NodeTaskReport) error
	// Parting sends the current result of Claims to the leader at once. It is called when a node
	// leaves the cluster.
	Parting func(ctx context.Context) error
	// MayPush reports whether this manager holds its lease. While it returns false, nothing is sent
	// to nodes.
	MayPush func() bool
	// Managers returns the list of managers to send to nodes.
	Managers func() *api.ManagerList
	// Refused is called when a node reports something that it has no right to report. The session
	// continues.
	Refused func(nodeID string, err error)
	// Cloned is called when two daemons are connected with the same key of a node.
	Cloned func(nodeID, ip, otherIP string)
	// States returns the leader's knowledge of the nodes, for the views of zones.
	States viewfeed.States
	// CatchUp returns nil when the store has every change that was committed before since.
	CatchUp func(ctx context.Context, since time.Time) error
	// Now returns the time by which SVIDs are dated. The default is time.Now.
	Now    func() time.Time
	Logger *slog.Logger
}

// Dispatcher holds the sessions of one manager. Safe for concurrent use.
type Dispatcher struct {
	cfg      Config
	renewals turns
	reports  *reports
	nonces   nonces
	counts   counts
	vault    *vault
	svids    *svids
	feed     *feed.Feed
	views    *viewfeed.Feed

	clearKeys allowance.Allowance // see checkClearKey

	// managers caches the result of Config.Managers. It is nil until the first use.
	managers atomic.Pointer[api.ManagerList]
	placed   map[string]placed // by task ID; only follow uses it

	mu       sync.Mutex           // guards the fields below; never held across I/O
	sessions map[string]*session  // by node ID
	pushes   map[string]zoneTurns // by zone
	outlived []string             // see Outlived
	turn     string               // last node whose description Claims included
	links    *links               // nil while no session uses it
	users    int                  // number of sessions that use links
}

// New returns a Dispatcher without sessions. Serve works only while Run is running.
func New(cfg Config) *Dispatcher {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return &Dispatcher{cfg: cfg, renewals: newTurns(renewalsAtOnce, renewalTurn), pushes: map[string]zoneTurns{}, reports: newReports(), vault: newVault(cfg.Open), feed: feed.New(cfg.Store),
		svids: newSVIDs(), views: viewfeed.New(cfg.Store, cfg.States), sessions: map[string]*session{},
		clearKeys: allowance.Allowance{Burst: clearKeyBurst, Period: clearKeyPeriod}}
}

// Run delivers the reports of all sessions, and notifies sessions of changes in the store. It
// returns the cause when ctx ends, or an error if watching the store fails. It does not end any
// session.
func (d *Dispatcher) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	wg.Go(func() { d.deliver(ctx) }) // ends with ctx
	wg.Go(func() { cancel(d.feed.Run(ctx)) })
	err := d.follow(ctx)
	cancel(err)
	wg.Wait()
	return err
}

// follow watches the store, and wakes the sessions that each change affects.
func (d *Dispatcher) follow(ctx context.Context) error {
	w := d.cfg.Store.Watch(api.Kind_KIND_CLUSTER, api.Kind_KIND_NODE, api.Kind_KIND_TASK, api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG, api.Kind_KIND_ZONE)
	defer w.Close()
	d.spread(store.Changes{Resync: true})
	for {
		changes, err := w.Next(ctx)
		if err != nil {
			if ctx.Err() != nil {
				err = context.Cause(ctx)
			}
			return err
		}
		d.spread(changes)
	}
}

// spread wakes the sessions of the nodes that the changes affect. It wakes all sessions if the list
// of managers, the cluster, a zone or an existing secret has changed.
func (d *Dispatcher) spread(changes store.Changes) {
	v := d.cfg.Store.View()
	nodes := map[string]bool{} // affected nodes; true if the node's own record has changed
	all, records, managers := changes.Resync, changes.Resync, changes.Resync
	if changes.Resync {
		d.placed = map[string]placed{}
		for _, t := range v.Tasks() {
			d.placed[t.GetId()] = placedOf(t)
		}
	}
	for _, key := range changes.Keys {
		switch key.Kind {
		case api.Kind_KIND_TASK:
			collector.Hurry() // Thousands of tasks may follow.
			task, old := v.Task(key.ID), d.placed[key.ID]
			now := placedOf(task)
			if now == old {
				continue // The task has only made progress, which its node knows already.
			}
			if d.placed[key.ID] = now; task == nil {
				delete(d.placed, key.ID)
			}
			for _, id := range []string{old.nodeID, now.nodeID} {
				if _, named := nodes[id]; !named && id != "" {
					nodes[id] = false
				}
			}
		case api.Kind_KIND_NODE:
			nodes[key.ID] = true
			node := v.Node(key.ID)
			managers = managers || node == nil || node.GetRole() == api.Role_ROLE_MANAGER || node.GetDesiredRole() == api.Role_ROLE_MANAGER
		case api.Kind_KIND_CLUSTER:
			all, records, managers = true, true, true
		// A new secret or config wakes nobody. Nodes get it with the tasks that refer to it.
		case api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG:
			all = all || v.File(key.ID).GetMeta().GetVersion() != 1
		default:
			all = true
		}
	}
	if managers {
		list := d.cfg.Managers()
		if old := d.managers.Load(); !sameManagers(old, list) {
			d.managers.Store(list)
			all = true
		}
	}
	for _, s := range d.of(nodes, all) {
		s.kick(records || nodes[s.peer.NodeID])
	}
}

// placed holds the fields of a task that affect its node's assignment.
type placed struct {
	nodeID          string
	stops           bool // the desired state is not running
	ended, orphaned bool
	refreshes       uint32 // changes when the task gets new versions of secrets or configs
	pulls           bool   // the node may need the registry login for the image
	expected        uint16 // the number of expected volumes
	pullAskedNs     int64  // changes with each request for the next image
}

func placedOf(t *api.Task) placed {
	if t.GetNodeId() == "" {
		return placed{}
	}
	state := t.GetStatus().GetState()
	return placed{t.GetNodeId(), t.GetDesiredState() != api.TaskState_TASK_RUNNING, state.Ended(),
		state == api.TaskState_TASK_ORPHANED, t.GetRefreshes(), pulls(t), uint16(len(t.GetExpectedVolumes())), t.GetNextImage().GetAskedNs()}
}

// of returns the sessions of the given nodes, or all sessions if all is set.
func (d *Dispatcher) of(nodes map[string]bool, all bool) (found []*session) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if all {
		return slices.Collect(maps.Values(d.sessions))
	}
	for id := range nodes {
		if s := d.sessions[id]; s != nil {
			found = append(found, s)
		}
	}
	return found
}

// perSession multiplies a duration by the number of sessions.
func (d *Dispatcher) perSession(each time.Duration) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Duration(len(d.sessions)) * each
}

// managerList returns the list of managers to send to nodes. It returns the same pointer until the
// list changes.
func (d *Dispatcher) managerList() *api.ManagerList {
	if list := d.managers.Load(); list != nil {
		return list
	}
	d.managers.CompareAndSwap(nil, d.cfg.Managers())
	return d.managers.Load()
}

// describedBytesMax limits the bytes of node descriptions in one report. The report then stays
// below warden.MessageMax, even with a claim for each node of the largest cluster.
const describedBytesMax = 1 << 20

// Claims returns a claim for each session of this manager, sorted by node ID. A claim includes the
// node's description until the node's record shows that description, because the leader may
// postpone storing it. If the descriptions do not fit into one report, successive calls rotate
// through them.
func (d *Dispatcher) Claims() []*api.SessionClaim {
	all := d.of(nil, true)
	claims := make([]*api.SessionClaim, 0, len(all))
	for _, s := range all {
		if c := s.claim(); c != nil {
			claims = append(claims, c)
		}
	}
	slices.SortFunc(claims, func(a, b *api.SessionClaim) int { return strings.Compare(a.GetNodeId(), b.GetNodeId()) })
	d.mu.Lock()
	defer d.mu.Unlock()
	d.turn = takeTurns(claims, d.turn, describedBytesMax)
	return claims
}

// takeTurns removes the descriptions that do not fit into bytesMax from the sorted claims. It
// starts counting at the first node after turn, and wraps around. It returns the ID of the last
// node whose description was kept.
func takeTurns(claims []*api.SessionClaim, turn string, bytesMax int) string {
	first, _ := slices.BinarySearchFunc(claims, turn+"\x00", func(c *api.SessionClaim, id string) int { return strings.Compare(c.GetNodeId(), id) })
	for _, c := range append(claims[first:len(claims):len(claims)], claims[:first]...) {
		if c.Description == nil {
			continue
		}
		if bytesMax -= proto.Size(c.Description); bytesMax < 0 {
			c.Description = nil
		} else {
			turn = c.NodeId
		}
	}
	return turn
}

// Close ends the session with this ID, if the session still exists. The usual reason is that the
// node has a newer session with another manager.
func (d *Dispatcher) Close(sessionID, reason string) {
	d.mu.Lock()
	var lost *session
	for nodeID, s := range d.sessions {
		if s.id == sessionID {
			lost = s
			delete(d.sessions, nodeID)
		}
	}
	d.mu.Unlock()
	if lost != nil {
		lost.retire(warden.Errorf(warden.CodeConflict, "serving node "+lost.peer.NodeID, "%s", reason), func() { d.noteOutlived(lost) })
	}
}

// useLinks returns the gRPC client that all sessions share. The caller must call release when it is
// done. The last release closes the client.
func (d *Dispatcher) useLinks() (l *links, release func(), err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.links == nil {
		if d.links, err = newLinks(); err != nil {
			return nil, nil, err
		}
	}
	d.users++
	return d.links, func() {
		d.mu.Lock()
		last := d.links
		if d.users--; d.users > 0 {
			last = nil
		} else {
			d.links = nil
		}
		d.mu.Unlock()
		if last != nil {
			last.close()
		}
	}, nil
}

// register makes s the node's session, and ends the node's previous session.
func (d *Dispatcher) register(s *session) {
	d.mu.Lock()
	old := d.sessions[s.peer.NodeID]
	d.sessions[s.peer.NodeID] = s
	d.mu.Unlock()
	if old != nil {
		old.retire(warden.Errorf(warden.CodeConflict, "serving node "+s.peer.NodeID, "the node opened a newer session"), func() { d.compare(old, s) })
	}
}

func (d *Dispatcher) unregister(s *session) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.sessions[s.peer.NodeID] == s {
		delete(d.sessions, s.peer.NodeID)
	}
}

// sameManagers reports whether two lists are equal apart from their indexes.
func sameManagers(a, b *api.ManagerList) bool {
	if a == nil || b == nil {
		return a == b
	}
	a, b = api.Clone(a), api.Clone(b)
	a.Index, b.Index = 0, 0
	return proto.Equal(a, b)
}
