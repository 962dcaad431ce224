// Package scheduler decides which node runs which task: nodes and groups of equal tasks in, placements and reasons out.
//
// It is pure: no clock, no randomness, no I/O, and the same input gives the same output whatever the order of the nodes. It
// does not know of services, slots, restarts or commits. A placement is a proposal: whoever commits it has zone, availability
// and resources checked again there, because the view that it was made from may be old.
//
// Invariants: a task is only ever placed in its own zone, and only where each of its secrets may enter; the zone is looked
// at before anything else. A task whose volume is on a node of its zone goes there or nowhere, see Volume. A node is never given more CPU, memory or generic resources
// than it has free, more tasks of a service than that wants on one, or a task that an affinity keeps away from it, counting what this call placed.
// What cannot be read (a constraint that does not parse, a node that did not report its size) never fits.
//
// Labels with the prefix engine.labels, and os and arch, are what nodes say of themselves: good for convenience, not for
// security. Reference: the filters and the spread of SwarmKit (manager/scheduler), whose ties are broken by chance.
package scheduler

import "warden"

// Needs are things that a task needs its node to be able to do, as bits.
type Needs uint16

// What a task may need.
const (
	RunHost Needs = 1 << iota // run the node's own programs
	RunImage
	LimitHostCPU // hold such a task to its limit
	LimitImageCPU
	LimitHostMemory
	LimitImageMemory
	Grant // give an image's tasks capabilities over the node

	AllNeeds Needs = 1<<iota - 1 // of what executors do

	Connect   Needs = 1 << (iota - 1) // give a task a network of its own
	ShareHost Needs = 1 << (iota - 1) // let a task share its own
	Contain   Needs = 1 << (iota - 1) // honour what a spec says of the task's container
	NameNode  Needs = 1 << (iota - 1) // put its own address into the task's /etc/hosts
)

// needs are the single ones in the order in which nodes are refused for them, each with what follows "cannot".
var needs = []struct {
	need        Needs
	text, class string
}{
	{RunHost, `run the image "host"`, ClassAbility}, {RunImage, "run images", ClassAbility},
	{LimitHostCPU, "limit CPU", ClassAbility}, {LimitImageCPU, "limit the CPU of images", ClassAbility},
	{LimitHostMemory, "limit memory", ClassAbility}, {LimitImageMemory, "limit the memory of images", ClassAbility},
	{Grant, "give tasks capabilities over the node, such as NET_ADMIN: only a Docker Engine does", ClassAbility},
	{Connect, "connect tasks to networks", ClassNetwork}, {ShareHost, "run tasks on the host network: the zone forbids it", ClassNetwork},
	{Contain, "confine tasks as the service asks: its warden is older", ClassAbility},
	{NameNode, "resolve host-gateway: its warden is older", ClassAbility},
}

// Port is a port of a node that a task takes for itself.
type Port struct {
	Protocol string
	Number   uint32
}

// Node is what placement needs to know of a node.
type Node struct {
	ID, Hostname, Role, Zone string
	IP                       string // as a manager saw it
	OS, Arch                 string
	Labels                   map[string]string // set by operators
	EngineLabels             map[string]string // reported by the node
	Active                   bool              // may get new tasks: neither paused nor drained
	Moving                   bool              // gets no tasks before it has moved to another zone
	Ready                    bool              // has a session
	Can                      Needs
	Trouble                  string // why it cannot run images at present; "": it can, or has nothing that would
	NetworkTrouble           string // why it cannot connect tasks, where it says so
	NanoCPUs, MemoryBytes    int64  // total; 0: unknown, so that only tasks without a reservation fit
	UsedNanoCPUs             int64  // reserved by the tasks it holds
	UsedMemoryBytes          int64
	Tasks                    int                  // that it holds
	ServiceTasks             map[string]int       // the same by service ID
	RecentFailures           map[string]int       // tasks that failed there lately, by service ID
	Unfit                    map[string]bool      // by service ID: FailuresMax of these did while others like them ran
	Ports                    map[Port]bool        // that its tasks have taken
	Addresses                int                  // that its tasks can have; 0: it gets more as it needs them
	UsedAddresses            int                  // that they have
	Volumes                  map[string]VolumeUse // that it has, by name
	Generic, UsedGeneric     map[string]int64     // generic resources, by kind: all, and those reserved by its tasks
	Has                      map[Affinity]bool    // what its tasks are; false: all that are so are being stopped
	Bars                     map[Affinity]bool    // what a task that it holds must not be with
	Favour                   int                  // of nodes that suit a task equally, the one with the highest number takes it, then the lowest ID
}

// Group is a number of equal tasks of one service.
type Group struct {
	ServiceID             string
	Zone                  string
	Needs                 Needs
	Constraints           []Constraint // all must match
	NanoCPUs, MemoryBytes int64        // reserved by each task
	SecretZones           [][]string   // for each secret the zones that it may enter; empty: any
	Ports                 []Port       // that each task takes of its node: no other task there may have one of them
	Remedy                string       // what to do where nodes cannot connect its tasks as they ask for; "": nothing that helps
	Volumes               []Volume     // that its tasks need; such a group has one task
	Platforms             []string     // that its image has, as Platform returns them; none: unknown, so that all nodes fit
	Generic               []Generic    // reserved by each task
	MaxPerNode            int          // tasks of the service on one node; 0: not limited
	Spreads               []string     // keys of labels, which pass CheckSpread: over their values tasks are spread before anything else
	Strategy              Strategy
	Is                    []Affinity // what its tasks are, of what others may want to be with or not
	With, Without         []Affinity // what a node must have a task of, and must not
	TaskIDs               []string   // placed in this order
}

// Generic is a number of things of one kind that a node has and tasks take for themselves, such as graphics cards.
type Generic struct {
	Kind  string
	Count int64
}

// Strategy says which of the nodes that fit a task gets.
type Strategy int

// The strategies.
const (
	Spread  Strategy = iota // the one with the fewest tasks of the service, then with the fewest at all
	Binpack                 // the one with the most tasks, so that others stay empty
	Random                  // any, which the task's ID decides
)

// Placement gives a task its node.
type Placement struct{ TaskID, NodeID string }

// Unplaced says why a task fits nowhere now.
type Unplaced struct {
	TaskID string
	Reason warden.Reason
}

// Classes of the reasons why no node takes a task. Where several filters kept nodes out it is that of the last one: those nodes came nearest.
const (
	ClassNoNodes    = "no-nodes"
	ClassZone       = "zone"
	ClassSecretZone = "secret-zone"
	ClassInactive   = "inactive"
	ClassDown       = "down"
	ClassAbility    = "ability"
	ClassNetwork    = "network"
	ClassConstraint = "constraint"
	ClassVolume     = "volume"   // the volumes that it needs are on different nodes, or being removed
	ClassPlatform   = "platform" // the image is not made for the node's
	ClassAffinity   = "affinity" // to other tasks, or theirs
	ClassMaxPerNode = "max-per-node"
	ClassPort       = "port"
	ClassFull       = "full"
	ClassAddress    = "address" // the cluster has none left
	ClassCPU        = "cpu"
	ClassMemory     = "memory"
	ClassGeneric    = "generic-resource"
	ClassRefused    = "refused" // by the apply, again and again, though a node seemed to fit
	ClassOther      = "other"
)

// Classes are all of them, in the order of the filters.
var Classes = []string{ClassNoNodes, ClassZone, ClassSecretZone, ClassInactive, ClassDown, ClassVolume, ClassAbility, ClassNetwork, ClassConstraint, ClassPlatform, ClassAffinity, ClassMaxPerNode, ClassPort, ClassFull, ClassAddress, ClassCPU, ClassMemory, ClassGeneric, ClassRefused, ClassOther}

// FailuresMax is how many recent failures of a service make a node less attractive for tasks of that service.
const FailuresMax = 5

// ReasonMax bounds the text of such a reason, in bytes: the longest status message that the state keeps.
const ReasonMax = 1 << 10
