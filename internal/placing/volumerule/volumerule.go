// Package volumerule decides what happens if a task would get an empty volume while data of that
// name is elsewhere in its zone. The orchestrator places tasks by its verdicts, and a dry run, a
// deploy and `status` print them. The package is pure.
//
//   - A task returns to the volume of its slot.
//   - A reader (see api.Service.Follows) goes to the one node that has the data. If the service
//     that writes the volume is about to start, the reader waits for it.
//   - No verdict sends a writer to a volume that another slot writes.
//   - In a zone that waits for lost volumes, a task waits for ownerless data that it cannot reach.
//   - What a node says about its Docker Engine only causes warnings.
//
// Without api.Service.FollowsData, a service gets the warnings, but neither follows nor waits. An
// operator ends each warning and each wait with api.Service.AcceptedEmpty.
package volumerule

import (
	"cmp"
	"slices"
	"strings"

	"warden/api"
)

// State gives the rule its records. A lookup returns nil for an unknown key.
type State struct {
	ApplyVersion uint32
	Nodes        func() []*api.Node
	Node         func(id string) *api.Node
	Zone         func(name string) *api.Zone
	Services     func() []*api.Service
	Service      func(name string) *api.Service
	Volumes      func(name string) []*api.Volume
	Slot         func(serviceID string, slot uint64) []*api.Task
}

// Rule judges tasks against one state. It promises a spare volume to one task only, so judge each
// task once, and in a fixed order. A Rule is not safe for concurrent use.
type Rule struct {
	state   State
	stocks  map[zoned]*stock
	scopes  map[*api.TaskSpec]*scope
	writers map[zoned][]*api.Service // nil until needed
	engines map[zoned][]*api.Node    // nil until needed
}

// New returns the rule for a state.
func New(s State) *Rule {
	return &Rule{state: s, stocks: map[zoned]*stock{}, scopes: map[*api.TaskSpec]*scope{}}
}

// Autolocks reports whether the node waits for the unlock key after a restart. It opens no port
// meanwhile, so the other managers cannot tell it from a node that is down.
func Autolocks(c *api.Cluster, n *api.Node) bool {
	return c.GetAutolock() && n.EffectiveRole() == api.Role_ROLE_MANAGER
}

// Kind says what separates a task from data.
type Kind int

// Place finds the kinds up to Stranded. Only Check finds the later ones, which place nothing.
const (
	Together Kind = iota // nothing does
	Early                // the reader's data has not been written yet
	Split                // the reader's volumes are on different nodes
	Stranded             // data that no service owns is on another node
	Excluded             // the constraints exclude the node of the slot's own volume
	MaySplit             // the writers of the reader's volumes may start on different nodes
	Unshared             // another service has a separate volume of the same name
	InEngine             // a Docker Engine has a volume of the same name
)

// Verdict is the decision about one volume of a task.
type Verdict struct {
	Name string
	// Home is the ID of the node to which the task must go, and Near of one that it should prefer.
	Home, Near string
	Follows    bool // the task is a reader of the volume
	Waits      bool // the task must not be placed yet
	// Alone is true if the task is a reader, and the zone has neither the volume nor a writer.
	Alone bool
	Kind  Kind
	Other *api.Service // the writer, for Early, MaySplit and Unshared

	slot  *slot
	stock *stock
	own   *api.Volume // the volume that the slot has used so far
	data  string      // the ID of the node with the data that Kind is about
}

// slot is a task under judgement.
type slot struct {
	*Rule
	*scope
	service  *api.Service
	task     *api.Task
	verdicts []*Verdict
	node     string // the ID of the node to which the verdicts so far tie the task
}

// Place returns a verdict for each named volume of t, which is a task of s. before is the last task
// of the slot that had a node, or nil.
func (r *Rule) Place(s *api.Service, t, before *api.Task) []*Verdict {
	x := &slot{Rule: r, scope: r.scopeOf(t.GetSpec()), service: s, task: t, node: t.GetOnlyNode()}
	for name := range t.Volumes() {
		v := &Verdict{Name: name, Follows: s.Follows(t, name), slot: x, stock: r.stockOf(t, name)}
		if v.own = v.stock.home(t, before); v.own != nil && !x.mayLeave(v) {
			v.Home, x.node = v.own.NodeId, cmp.Or(x.node, v.own.NodeId)
		}
		x.verdicts = append(x.verdicts, v)
	}
	// Each step can tie the task to a node. The data that a task writes comes first.
	for _, step := range []func(*Verdict){x.adopt, x.follow, x.fallBack, x.strand} {
		for _, v := range x.verdicts {
			if !v.perNode() {
				step(v)
			}
		}
	}
	return x.verdicts
}

// perNode reports whether each node has its own name for the volume.
func (v *Verdict) perNode() bool { return strings.Contains(v.Name, "{{") }

// Source returns the source of the volume's mount, as api.Service.AcceptedEmpty lists it.
func (v *Verdict) Source() string { return v.slot.task.VolumeSource(v.Name) }

func (v *Verdict) accepted() bool {
	return slices.Contains(v.slot.service.GetAcceptedEmpty(), v.Source())
}

// empty reports whether the task has got, or would get, a volume that begins without data.
func (v *Verdict) empty() bool {
	if v.own == nil || v.Home != v.own.NodeId {
		return v.Home == "" && v.data == ""
	}
	return blank(v.own) || v.own.BeganEmpty && v.own.ServiceName == v.slot.task.GetServiceName()
}

// reaches reports whether the task's constraints and other volumes allow the volume's node.
func (x *slot) reaches(o *api.Volume) bool {
	return cmp.Or(x.node, o.NodeId) == o.NodeId && x.allows(o.NodeId)
}

// adopt offers a writer without a volume the data that no service owns. Failing that, it offers the
// volume on which readers have started.
func (x *slot) adopt(v *Verdict) {
	if v.Follows {
		return
	}
	if v.own != nil {
		take(&v.stock.ownerless, func(o *api.Volume) bool { return o == v.own })
	} else if o := take(&v.stock.ownerless, x.reaches); o != nil {
		if v.data = o.NodeId; x.service.GetFollowsData() {
			v.Near = o.NodeId
		}
	} else if x.service.GetFollowsData() {
		v.Near = take(&v.stock.unwritten, x.reaches).GetNodeId()
	}
}

// strand notes ownerless data that the task does not get.
func (x *slot) strand(v *Verdict) {
	if v.Kind != Together || !v.empty() || v.accepted() {
		return
	}
	for _, o := range v.stock.ownerless {
		// On a node that a global service may use, the data is for the task of that node.
		if o != v.own && (x.task.GetOnlyNode() == "" || !x.allows(o.NodeId)) && (v.own != nil || !x.reaches(o)) {
			v.Kind, v.data = Stranded, o.NodeId
			v.Waits = v.own == nil && x.service.GetFollowsData() && x.state.Zone(o.Zone).GetWaitForLostVolumes()
			return
		}
	}
}

// take removes the first element that suits from the list, and returns it, or nil.
func take[T any](list *[]*T, suits func(*T) bool) *T {
	i := slices.IndexFunc(*list, suits)
	if i < 0 {
		return nil
	}
	found := (*list)[i]
	*list = slices.Delete(*list, i, i+1)
	return found
}
