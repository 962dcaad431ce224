// Package scheduler decides which node runs which task. Its input is a list of nodes and groups of
// identical tasks. Its output is a placement for each task, or the reason why no node fits.
//
// The package is pure. It uses no clock, randomness or I/O, and the same input gives the same
// output regardless of the order of the nodes. It knows nothing about service records, slots,
// restarts or commits. A placement is only a proposal, because the input may be stale. The store
// checks the zone, the availability and the resources again when the placement is committed.
//
// These invariants hold, and they take the placements of the same call into account:
//   - A task is placed only in its own zone, and only if all its secrets are allowed there. The
//     zone is checked before anything else.
//   - A task whose volume is on a node in its zone goes to that node or nowhere; see Volume.
//   - A node never gets more CPU, memory or generic resources than it has free.
//   - A node never gets more tasks of a service than Group.MaxPerNode, or a task that an affinity
//     forbids there.
//   - Missing information never fits. Examples are a constraint that does not parse, and a
//     reservation on a node that has not reported its capacity.
//
// Nodes report their engine.labels, operating system and architecture themselves. These values are
// convenient for placement, but security must not depend on them.
//
// The filters and the spread strategy follow SwarmKit (manager/scheduler), except that SwarmKit
// breaks ties at random.
package scheduler

import "warden"

// Needs is a bit set of the abilities that a task requires of its node.
type Needs uint32

// These are the abilities that a task can require.
const (
	RunHost Needs = 1 << iota // run programs that are installed on the node
	RunImage
	LimitHostCPU // enforce the CPU limit of such a program
	LimitImageCPU
	LimitHostMemory
	LimitImageMemory
	Grant // grant an image's tasks capabilities that affect the whole node

	AllNeeds Needs = 1<<iota - 1 // all of the above, which depend on the node's executors

	Connect   Needs = 1 << (iota - 1) // give a task its own network
	ShareHost Needs = 1 << (iota - 1) // let a task use the node's network

	RunFile      Needs = 1 << (iota - 1) // run an image from a file or folder of the node
	HighIDs      Needs = 1 << (iota - 1) // run a task with a uid or gid above 65535
	Bridge       Needs = 1 << (iota - 1) // connect a task to the default bridge of a Docker Engine
	DetachMounts Needs = 1 << (iota - 1) // build a mount that has no path on the host
	// FollowCharter is the ability to check a task against the charter of a guarded zone.
	FollowCharter Needs = 1 << (iota - 1)
	// TakeTasks is the ability to take any new task. A node that needs an upgrade lacks it.
	TakeTasks Needs = 1 << (iota - 1)
	// LeaseImage is the ability to end a task of an image at the end of its lease, without the
	// daemon.
	LeaseImage Needs = 1 << (iota - 1)
)

// needs lists each single ability, in the order in which nodes are checked for them. In a reason,
// text follows the words "that cannot".
var needs = []struct {
	need        Needs
	text, class string
}{
	{TakeTasks, "take new tasks: its warden is older than the managers support, so upgrade it", ClassAbility},
	{FollowCharter, "follow the zone's charter", ClassAbility},
	{RunHost, `run the image "host"`, ClassAbility}, {RunImage, "run images", ClassAbility},
	{RunFile, "run images from files", ClassAbility},
	{LimitHostCPU, "limit CPU", ClassAbility}, {LimitImageCPU, "limit the CPU of images", ClassAbility},
	{LimitHostMemory, "limit memory", ClassAbility}, {LimitImageMemory, "limit the memory of images", ClassAbility},
	{Grant, "give tasks capabilities over the node, such as NET_ADMIN: only a Docker Engine does", ClassAbility},
	{HighIDs, "run tasks with a uid or gid above 65535: only a Docker Engine that does not remap users does", ClassAbility},
	{Bridge, "run an image without a network: only a Docker Engine has a default bridge, " +
		"so update the service with --network-add bridge", ClassNetwork},
	{Connect, "connect tasks to networks", ClassNetwork}, {ShareHost, "run tasks on the host network: the zone forbids it", ClassNetwork},
	{LeaseImage, "honour --exclusive-lease: its Docker Engine would keep the task running if the daemon hangs, " +
		"so use a node with --executor process", ClassAbility},
	{DetachMounts, "give tasks an identity or /run/next: its kernel does not support detached mounts", ClassAbility},
}

// Port is a port on a node that a task uses exclusively.
type Port struct {
	Protocol string
	Number   uint32
}

// Node holds the facts about a node that the scheduler needs. A field that constraints can read
// also belongs in sameKind.
type Node struct {
	ID, Hostname, Role, Zone string
	IP                       string // as seen by a manager
	OS, Arch, Variant        string
	Labels                   map[string]string // set by operators
	EngineLabels             map[string]string // reported by the node
	Active                   bool              // the node is neither paused nor drained
	// Moving is true while the node moves to another zone. Such a node gets no tasks.
	Moving bool
	Ready  bool // the node has a session with a manager
	Can    Needs
	// Trouble says why the node cannot run images at the moment. It is empty if the node can run
	// them, or has no executor for images.
	Trouble string
	// Rootless is true if the node can never run tasks, so that no reason advises to activate it.
	Rootless bool
	// Autolocks is true for a manager that is locked after a restart. It affects only hints.
	Autolocks bool
	// NetworkTrouble says why the node cannot connect tasks to networks, if it reported a reason.
	NetworkTrouble string
	// CharterTrouble says why a guarded node starts no task at the moment.
	CharterTrouble string
	// ShortDisk describes a disk of the node that is short of space, or is empty. Such a node gets
	// only the tasks that fit no other node. If DiskFull is true, it gets none.
	ShortDisk string
	DiskFull  bool
	// NanoCPUs and MemoryBytes are the node's total capacity. 0 means unknown, and then only tasks
	// without a reservation fit.
	NanoCPUs, MemoryBytes int64
	UsedNanoCPUs          int64 // reserved by the node's tasks
	UsedMemoryBytes       int64
	Tasks                 int            // the number of tasks on the node
	ServiceTasks          map[string]int // the number of tasks on the node, by service ID
	// RecentFailures is the number of tasks that recently failed on the node, by service ID.
	RecentFailures map[string]int
	// Unfit marks, by service ID, the services that failed on this node at least FailuresMax times
	// while identical tasks were running. The node is then the likely cause.
	Unfit map[string]bool
	Ports map[Port]bool // the ports that the node's tasks use
	// Addresses is the number of IP addresses that the node has for tasks, or 0 if the node can get
	// more on demand.
	Addresses     int
	UsedAddresses int                  // the number of addresses that tasks use
	Volumes       map[string]VolumeUse // the node's volumes, by name
	// Replaceable names the volumes that do not block a move to this node. It affects only hints.
	Replaceable []string
	// Generic and UsedGeneric are the node's total and reserved generic resources, by kind.
	Generic, UsedGeneric map[string]int64
	// Has contains the affinities that the node's tasks match. The value is false if all matching
	// tasks are being stopped.
	Has  map[Affinity]bool
	Bars map[Affinity]bool // the anti-affinities of the node's tasks
	// Favour breaks ties between equally suitable nodes. The highest Favour wins, then the lowest
	// ID.
	Favour int
}

// Group is a batch of identical tasks of one service.
type Group struct {
	ServiceID             string
	Zone                  string
	Needs                 Needs
	Constraints           []Constraint // a node must meet all constraints
	NanoCPUs, MemoryBytes int64        // reserved by each task
	// SecretZones lists, for each secret, the zones in which the secret is allowed. An empty list
	// allows any zone.
	SecretZones [][]string
	// Ports are the ports that each task uses on its node. No other task on that node may use them.
	Ports []Port
	// Remedy is the advice that is added to the reason if nodes cannot provide the network that the
	// tasks request. It is empty if there is no advice.
	Remedy string
	// Volumes are the named volumes that the task needs. A group with volumes has only one task.
	Volumes []Volume
	// Written lists the IDs of the nodes on which another task of the exclusive service writes to
	// one of these volumes. The task goes to none of them.
	Written []string
	// Platforms lists the platforms of the image, in the form that Platform returns. If the list is
	// empty, the platforms are unknown and every node fits.
	Platforms []string
	Generic   []Generic // reserved by each task
	// MaxPerNode is the maximum number of the service's tasks on one node, or 0 for no limit.
	MaxPerNode int
	// Spreads lists the label keys over whose values the tasks are spread. Spreading takes
	// precedence over Strategy. Each key must pass CheckSpread.
	Spreads  []string
	Strategy Strategy
	// Home is the ID of the preferred node, or empty. It takes precedence over Spreads and
	// Strategy, unless that node's disk is short.
	Home string
	// Unbarred says that the anti-affinities of other tasks keep the group's tasks off no node.
	Unbarred bool
	// Is lists the affinities that select the group's own tasks.
	Is []Affinity
	// With and Without are the group's affinities and anti-affinities. A node must run a matching
	// task for each entry of With, and no task that matches an entry of Without.
	With, Without []Affinity
	TaskIDs       []string // the tasks are placed in this order
}

// Generic is an amount of a countable resource that tasks reserve on a node, such as GPUs.
type Generic struct {
	Kind  string
	Count int64
}

// Strategy says how to choose among the nodes that fit a task.
type Strategy int

// These are the placement strategies.
const (
	// Spread prefers the node with the fewest tasks of the service, then the node with the fewest
	// tasks in total.
	Spread Strategy = iota
	// Binpack prefers the node with the most tasks, so that other nodes stay empty.
	Binpack
	// Random picks a node by a hash of the task's ID.
	Random
)

// Placement assigns a task to a node.
type Placement struct{ TaskID, NodeID string }

// Unplaced gives the reason why no node currently fits a task.
type Unplaced struct {
	TaskID string
	Reason warden.Reason
}

// These classes summarise why no node fits a task. If several filters rejected nodes, the reason
// has the class of the last filter, because its nodes came closest to fitting.
const (
	ClassNoNodes    = "no-nodes"
	ClassZone       = "zone"
	ClassSecretZone = "secret-zone"
	ClassInactive   = "inactive"
	ClassDown       = "down"
	ClassAbility    = "ability"
	ClassNetwork    = "network"
	ClassConstraint = "constraint"
	// The task's volumes are on different nodes, or are being removed.
	ClassVolume   = "volume"
	ClassHeld     = "volume-held" // a volume of the task is being backed up, restored or moved
	ClassWriter   = "writer"      // another task of the exclusive service may write to its folders
	ClassPlatform = "platform"    // the image was not built for the node's platform
	// An affinity or anti-affinity of this task, or of another task, rules the node out.
	ClassAffinity   = "affinity"
	ClassMaxPerNode = "max-per-node"
	ClassDisk       = "disk" // the node's disk is full
	ClassPort       = "port"
	ClassFull       = "full"
	ClassAddress    = "address" // the cluster has no free addresses
	ClassCPU        = "cpu"
	ClassMemory     = "memory"
	ClassGeneric    = "generic-resource"
	// A node seemed to fit, but the store refused the placement repeatedly.
	ClassRefused = "refused"
	// The slot's running task is on a node that needs an upgrade, and no other node fits. The
	// orchestrator gives this class, and never asks for a node for such a task.
	ClassUpgrade = "upgrade"
	ClassOther   = "other"
)

// Classes lists all classes, in roughly the order of the filters.
var Classes = []string{ClassNoNodes, ClassZone, ClassSecretZone, ClassInactive, ClassDown, ClassVolume, ClassHeld,
	ClassAbility, ClassNetwork, ClassConstraint, ClassPlatform, ClassAffinity, ClassMaxPerNode, ClassWriter, ClassDisk,
	ClassPort, ClassFull, ClassAddress, ClassCPU, ClassMemory, ClassGeneric, ClassRefused, ClassUpgrade, ClassOther}

// FailuresMax is a threshold. Once a service has recently failed this often on a node, the
// scheduler prefers other nodes for that service.
const FailuresMax = 5

// ReasonMax is the maximum length of a reason's text, in bytes. It equals the length of the longest
// status message that the store keeps.
const ReasonMax = 1 << 10
