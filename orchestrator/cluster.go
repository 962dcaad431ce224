package orchestrator

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/placing/rootless"
	"warden/internal/placing/volumerule"
	"warden/internal/shellword"
	"warden/scheduler"
	"warden/store"
)

// cluster gives Reconcile and Schedule access to nodes, secrets and the other records. It builds
// hosts and groups on first use and caches them.
type cluster struct {
	// record returns the node, or nil if the node does not exist or was evicted.
	record func(nodeID string) *api.Node
	ids    func() []string // returns all node IDs, sorted
	live   func(nodeID string) contact
	secret func(id string) *api.Secret
	// secretNamed returns the secret with the name, or nil. It never returns a config.
	secretNamed func(name string) *api.Secret
	// exists reports whether the secret has the version. If exists is nil, every version exists.
	exists func(secretID string, version uint64) bool
	// stolen reports whether a thief may have the version of the secret. It may be nil.
	stolen func(secretID string, version uint64) bool
	zone   func(name string) *api.Zone
	// service returns the service with the ID, or nil.
	service  func(id string) *api.Service
	services func() []*api.Service
	// settings is the cluster's record, or nil.
	settings *api.Cluster
	// strategy is the default for services that set no placement strategy.
	strategy api.PlacementStrategy
	// named returns the service with the name, or nil.
	named func(service string) *api.Service
	// opens reports whether tasks of the zone may join the network. If opens is nil, every network
	// is open to every zone.
	opens func(networkID, zone string) bool
	// tasks returns the tasks on the node.
	tasks func(nodeID string) []*api.Task
	// slot returns all tasks of the slot, including past ones. It is nil if the callers already
	// pass in all tasks.
	slot func(serviceID string, slot uint64) []*api.Task
	// volumes returns the volumes with the name on all nodes. It may be nil if there are no
	// volumes.
	volumes func(name string) []*api.Volume
	// volume returns the node's volume with the name, or nil.
	volume func(nodeID, name string) *api.Volume
	// addresses returns how many tasks on the node can have an address. If addresses is nil, there
	// is no limit.
	addresses func(nodeID string) int
	// present returns the tasks of all services. It may leave out past tasks.
	present    func() []*api.Task
	tombstones func() []*api.Tombstone // sorted by ID
	leases     Leases
	version    uint32 // the cluster's apply version
	hosts      map[string]*host
	zones      map[string]*api.Zone // cache of zoneOf
	groups     map[groupKey]*group
	ports      map[string][]scheduler.Port // cache of portsOf, by service ID
	company    *company                    // cache of affinities; nil until first use
	failures   failures                    // recent task failures; may be nil
	// readers is the rule that astray uses; nil until first use.
	readers *volumerule.Rule
	// matches caches the results of names.
	matches map[groupKey][]scheduler.Affinity
	// skipped holds the slots whose tasks are left out of the input, by service ID. See roster.
	skipped map[string]settledSlots
	// made holds the operations with which this pass creates tasks, by task ID.
	made map[string]*api.Operation
	// slots is the buffer that slotsOf reuses. It is cleared after each use.
	slots []slot
}

// contact is what the leader knows about its contact with a node.
type contact struct {
	liveness api.Liveness
	absence  api.Absence // set only if the node is down
}

// contacts combines the two functions. absence may be nil.
func contacts(liveness func(string) api.Liveness, absence func(string) api.Absence) func(nodeID string) contact {
	return func(id string) contact {
		c := contact{liveness: liveness(id)}
		if c.liveness == api.Liveness_LIVENESS_DOWN && absence != nil {
			c.absence = absence(id)
		}
		return c
	}
}

type host struct {
	scheduler.Node
	contact
	down, drained bool
	leaves        bool // the node is about to move to another zone
	unplaced      bool // the node could connect tasks, but has no address of its own
}

// needsUpgrade is api.Node.NeedsUpgrade. h may be nil.
func (h *host) needsUpgrade() bool { return h != nil && h.Can&scheduler.TakeTasks == 0 }

type groupKey struct {
	service string
	version uint64
}

// group holds the requirements that the tasks of one spec version place on a node.
type group struct {
	scheduler.Group
	// broken, if set, says why no node can run these tasks, regardless of the state of the nodes.
	broken string
	// refused, if set, says why no new task is placed. Running tasks stay.
	refused warden.Reason
}

func newCluster(in Input) *cluster {
	nodes, services := index(in.Nodes, (*api.Node).GetId), index(in.Services, (*api.Service).GetId)
	secrets, zones := index(in.Secrets, (*api.Secret).GetId), index(in.Zones, (*api.Zone).GetName)
	names := index(in.Services, func(s *api.Service) string { return s.GetSpec().GetName() })
	byNode := make(map[string][]*api.Task)
	for _, t := range in.Tasks {
		byNode[t.GetNodeId()] = append(byNode[t.GetNodeId()], t)
	}
	volumes := make(map[string][]*api.Volume)
	for _, v := range in.Volumes {
		volumes[v.GetName()] = append(volumes[v.GetName()], v)
	}
	volumeByID := index(in.Volumes, (*api.Volume).GetId)
	if in.Leases == nil {
		in.Leases = justRenewed
	}
	return &cluster{
		tombstones: func() []*api.Tombstone { return in.Tombstones }, leases: in.Leases,
		volume: func(nodeID, name string) *api.Volume { return volumeByID[store.VolumeID(nodeID, name)] },
		ids:    func() []string { return slices.Sorted(maps.Keys(nodes)) },
		record: lookup(nodes), secret: lookup(secrets), zone: lookup(zones), service: lookup(services), named: lookup(names),
		volumes: lookup(volumes), tasks: lookup(byNode), live: contacts(in.Liveness, in.Absence),
		services: func() []*api.Service { return in.Services }, present: func() []*api.Task { return in.Tasks },
		secretNamed: lookup(index(slices.DeleteFunc(slices.Clone(in.Secrets), (*api.Secret).GetConfig), (*api.Secret).GetName)),
		addresses:   in.Addresses, strategy: in.Strategy, opens: in.Opens, exists: in.Versions, version: in.ApplyVersion,
		settings: in.Cluster, stolen: in.Stolen,
	}
}

func index[T any](all []T, key func(T) string) map[string]T {
	m := make(map[string]T, len(all))
	for _, x := range all {
		m[key(x)] = x
	}
	return m
}

func lookup[T any](m map[string]T) func(string) T { return func(key string) T { return m[key] } }

// host returns the host for the node ID, or nil if there is no such node.
func (c *cluster) host(id string) *host {
	if h := c.hosts[id]; h != nil || id == "" {
		return h
	}
	n := c.record(id)
	if n == nil {
		return nil
	}
	d, known := n.GetDescription(), c.live(id)
	alive := known.liveness
	h := &host{
		contact: known,
		Node: scheduler.Node{
			ID: n.GetId(), Hostname: n.GetHostname(), Role: n.EffectiveRole().Word(), Zone: n.GetZone(), IP: n.GetIp(),
			OS: d.GetOs(), Arch: d.GetArch(), Variant: d.GetArchVariant(), Labels: n.GetLabels(), EngineLabels: d.GetEngineLabels(),
			NanoCPUs: d.GetNanoCpus(), MemoryBytes: d.GetMemoryBytes(), Generic: d.GetGenericResources(),
			Active: n.GetAvailability() == api.Availability_AVAILABILITY_ACTIVE, Moving: n.GetNextZone() != "", Ready: alive == api.Liveness_LIVENESS_READY,
			Can: abilities(d) | reach(d) | detaches(d) | connects(n), Trouble: trouble(d), NetworkTrouble: d.GetNetwork().GetTrouble(),
			Rootless: rootless.Is(n), Autolocks: volumerule.Autolocks(c.settings, n),
		},
		down: alive == api.Liveness_LIVENESS_DOWN, drained: n.GetAvailability() == api.Availability_AVAILABILITY_DRAIN, leaves: n.Leaves(),
		unplaced: len(d.GetNetwork().GetKeys()) > 0 && n.GetNetwork() == nil,
	}
	if h.CharterTrouble = d.GetGuard().GetTrouble(); h.CharterTrouble == "" {
		h.Can |= scheduler.FollowCharter
	}
	if !n.NeedsUpgrade() {
		h.Can |= scheduler.TakeTasks
	}
	if worst := d.WorstDisk(); worst != nil {
		h.ShortDisk, h.DiskFull = worst.Text(), worst.Full()
	}
	if !api.ForbidsHostNetworkAt(c.version, c.zoneOf(h)) {
		h.Can |= scheduler.ShareHost
	}
	if c.hosts == nil {
		c.hosts = make(map[string]*host)
	}
	c.hosts[id] = h
	return h
}

// zoneOf returns the zone of a node. It looks up each zone only once.
func (c *cluster) zoneOf(h *host) *api.Zone {
	zone, known := c.zones[h.Zone]
	if !known {
		if c.zones == nil {
			c.zones = make(map[string]*api.Zone)
		}
		zone = c.zone(h.Zone)
		c.zones[h.Zone] = zone
	}
	return zone
}

// sameNode reports whether a and b agree in every field that host and Reconcile read. A nil node
// stands for a node that does not exist.
func sameNode(a, b *api.Node) bool {
	if a == nil || b == nil {
		return a == b
	}
	d, e := a.GetDescription(), b.GetDescription()
	return a.GetHostname() == b.GetHostname() && a.EffectiveRole() == b.EffectiveRole() && a.GetZone() == b.GetZone() && a.GetNextZone() == b.GetNextZone() && a.GetIp() == b.GetIp() &&
		a.GetStrays() == b.GetStrays() &&
		a.GetAvailability() == b.GetAvailability() && maps.Equal(a.GetLabels(), b.GetLabels()) &&
		d.GetOs() == e.GetOs() && d.GetArch() == e.GetArch() && d.GetArchVariant() == e.GetArchVariant() &&
		maps.Equal(d.GetEngineLabels(), e.GetEngineLabels()) &&
		d.GetNanoCpus() == e.GetNanoCpus() && d.GetMemoryBytes() == e.GetMemoryBytes() && maps.Equal(d.GetGenericResources(), e.GetGenericResources()) &&
		abilities(d) == abilities(e) && reach(d) == reach(e) && trouble(d) == trouble(e) && connects(a) == connects(b) && d.GetNetwork().GetTrouble() == e.GetNetwork().GetTrouble() &&
		a.NeedsUpgrade() == b.NeedsUpgrade() && d.GetGuard().GetTrouble() == e.GetGuard().GetTrouble() && proto.Equal(d.WorstDisk(), e.WorstDisk())
}

// group returns the requirements that the task places on a node. The group is broken, and fits no
// node, if a constraint does not parse or if the spec names a missing secret or an unavailable
// network.
func (c *cluster) group(t *api.Task) *group {
	key := groupKey{t.GetServiceId(), t.GetSpecVersion()}
	if g := c.groups[key]; g != nil {
		return g
	}
	spec := t.GetSpec()
	zone := c.zone(spec.GetZone())
	g := &group{Group: scheduler.Group{ServiceID: t.GetServiceId(), Zone: spec.GetZone(),
		Needs:    needsOf(spec),
		NanoCPUs: spec.GetResources().GetReserveNanoCpus(), MemoryBytes: spec.GetResources().GetReserveMemoryBytes()}}
	g.Ports, g.Remedy = c.portsOf(t.GetServiceId()), c.remedy(t)
	if zone.GetGuard() != nil {
		g.Needs |= scheduler.FollowCharter
	}
	if why := neverRuns(g.Needs); why != "" {
		g.refused = scheduler.Unfit(scheduler.ClassAbility, why)
	}
	policy := zone.GetTaskPolicy().For(t.GetServiceName())
	if p := policy.Protected(t.GetServiceName()); p != nil {
		g.Unbarred = true
		if p.GetHostNetwork() {
			g.Needs &^= scheduler.ShareHost
		}
	}
	if why := c.offPolicy(zone, t.GetServiceName(), spec); why != "" {
		g.refused = scheduler.Unfit(scheduler.ClassZone, why)
	}
	c.choose(g, t)
	if n := c.closed(spec); n != nil {
		g.broken = fmt.Sprintf("network %q does not exist, or is not open to zone %q", n.GetNetworkName(), spec.GetZone())
	}
	if err := spec.CheckIdentity(t.GetServiceName()); err != nil {
		g.broken = err.Error() // Older releases have stored identities unchecked.
	}
	for _, s := range spec.GetConstraints() {
		parsed, err := scheduler.ParseConstraint(s)
		if err != nil {
			g.broken = err.Error()
		}
		g.Constraints = append(g.Constraints, parsed)
	}
	for _, ref := range spec.Files() {
		s := c.secret(ref.GetSecretId())
		if s == nil {
			g.broken = fmt.Sprintf("secret or config %q does not exist", ref.GetSecretName())
		}
		g.SecretZones = append(g.SecretZones, s.GetZones())
	}
	if c.groups == nil {
		c.groups = make(map[groupKey]*group)
	}
	c.groups[key] = g
	return g
}

// wanted returns the requirements that new tasks of the service place on a node.
func (c *cluster) wanted(w *want) *group {
	return c.group(&api.Task{ServiceId: w.service.GetId(), ServiceName: w.service.GetSpec().GetName(), Spec: w.spec, SpecVersion: w.version})
}

// closed returns the first network of the spec that its tasks may not join, or nil.
func (c *cluster) closed(spec *api.TaskSpec) *api.NetworkAttachment {
	for _, n := range spec.GetNetwork().GetNetworks() {
		if c.opens != nil && !c.opens(n.GetNetworkId(), spec.GetZone()) {
			return n
		}
	}
	return nil
}

// portsOf returns the host ports that each task of the service occupies on its node.
func (c *cluster) portsOf(serviceID string) []scheduler.Port {
	ports, known := c.ports[serviceID]
	if !known {
		for _, p := range c.service(serviceID).GetPorts() {
			if p.GetMode() == api.PublishMode_PUBLISH_HOST {
				ports = append(ports, scheduler.Port{Protocol: p.GetProtocol().Word(), Number: p.GetPublished()})
			}
		}
		if c.ports == nil {
			c.ports = make(map[string][]scheduler.Port)
		}
		c.ports[serviceID] = ports
	}
	return ports
}

// remedy returns the command to suggest if the task's constraints select only nodes that cannot
// connect it to its networks. It returns "" if the task has no constraints.
func (c *cluster) remedy(t *api.Task) string {
	spec, name := t.GetSpec(), t.GetServiceName()
	switch {
	case len(spec.GetConstraints()) == 0:
		return ""
	case spec.OwnNetwork() && len(spec.GetNetwork().GetNetworks()) == 0 && len(c.service(t.GetServiceId()).GetPorts()) == 0:
		return fmt.Sprintf("so remove the constraint, or let each task reach every task of its node "+
			"with `wardenctl service update --network-add host %s`", name)
	}
	return fmt.Sprintf("so choose other nodes with `wardenctl service update --constraint-rm %s %s`",
		shellword.Quote(spec.GetConstraints()[0]), name)
}

// crowded returns a reason if t must leave its node because another task there uses the same host
// port, and "" otherwise. The task whose service was changed earlier keeps the port. Within one
// service, the task in the lower slot keeps it.
func (c *cluster) crowded(t *api.Task) string {
	return c.portConflict(t, func(other *api.Task) bool { return !c.keepsPorts(t, other) })
}

// portConflict returns a reason if t shares a host port with another task on its node, and ""
// otherwise. It ignores tasks for which counts returns false.
func (c *cluster) portConflict(t *api.Task, counts func(other *api.Task) bool) string {
	ports := c.portsOf(t.GetServiceId())
	if len(ports) == 0 || !t.Holds() {
		return ""
	}
	for _, o := range c.tasks(t.GetNodeId()) {
		if o.GetId() == t.GetId() || !o.Holds() || o.GetDesiredState() >= api.TaskState_TASK_SHUTDOWN || !counts(o) {
			continue
		}
		for _, p := range c.portsOf(o.GetServiceId()) {
			if slices.Contains(ports, p) {
				return fmt.Sprintf("another task on its node has port %d/%s", p.Number, p.Protocol)
			}
		}
	}
	return ""
}

// keepsPorts reports whether t has priority over o if both need the same host port.
func (c *cluster) keepsPorts(t, o *api.Task) bool {
	return cmp.Or(cmp.Compare(c.service(t.GetServiceId()).GetMeta().GetIndex(), c.service(o.GetServiceId()).GetMeta().GetIndex()),
		cmp.Compare(t.GetServiceId(), o.GetServiceId()), cmp.Compare(t.GetSlot(), o.GetSlot()), cmp.Compare(t.GetId(), o.GetId())) < 0
}

// lost returns a reason if the task's node is down or removed, and so cannot stop the task.
// Otherwise it returns "".
func (c *cluster) lost(t *api.Task) string {
	if t.GetNodeId() == "" {
		return ""
	}
	return c.host(t.GetNodeId()).gone()
}

// gone returns a reason if the node is down or removed, and so cannot stop its tasks. Otherwise it
// returns "". A nil host stands for a removed node.
func (h *host) gone() string {
	switch {
	case h == nil:
		return "its node was removed"
	case h.down:
		return "its node is down"
	}
	return ""
}

// moves returns why t must leave its node n. It returns "" if t can stay, has no node or has ended.
func (c *cluster) moves(w *want, t *api.Task, n *host) string {
	if !t.Holds() {
		return ""
	}
	if lost := n.gone(); lost != "" {
		return lost
	}
	if n.needsUpgrade() && t.GetStatus().GetState() == api.TaskState_TASK_ASSIGNED {
		return "its node needs an upgrade before it takes a new task"
	}
	return c.misplaced(w, t, n)
}

// misplaced returns why t would have to leave its node n even if n were ready, or "". A task can
// stay on a node that violates the task's own constraints, as long as the node meets the service's
// current constraints.
func (c *cluster) misplaced(w *want, t *api.Task, n *host) string {
	g := c.group(t)
	if n.drained {
		return "its node is drained"
	}
	if n.leaves {
		return "its node moves to another zone"
	}
	if why := cmp.Or(g.broken, c.held(t), c.astray(w.service, t)); why != "" {
		return why
	}
	ok, reason := scheduler.Belongs(n.Node, g.Group)
	if ok {
		return ""
	}
	if g.admits(n) && w.meets(n) {
		return ""
	}
	return "its node is " + reason
}

// admits reports whether the group's zone and secrets allow its tasks on the node.
func (g *group) admits(n *host) bool {
	bare := g.Group
	bare.Constraints = nil
	ok, _ := scheduler.Belongs(n.Node, bare)
	return ok
}
