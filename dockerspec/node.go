package dockerspec

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/clusterhealth"
)

// FormatNode shows a node, with its state from the leader's memory.
func FormatNode(n *api.Node, st *api.NodeState, trust *Trust) swarm.Node {
	d := n.GetDescription()
	node := swarm.Node{
		ID: n.GetId(), Meta: FormatMeta(n.GetMeta()), Spec: FormatNodeSpec(n),
		Description: swarm.NodeDescription{
			Hostname:  n.GetHostname(),
			Platform:  swarm.Platform{Architecture: Machine(d.GetArch()), OS: d.GetOs()},
			Resources: FormatNodeResources(d),
			Engine:    swarm.EngineDescription{EngineVersion: d.GetVersion(), Labels: d.GetEngineLabels(), Plugins: Drivers()},
			TLSInfo:   trust.ofNode(n),
		},
		Status: swarm.NodeStatus{State: swarm.NodeState(st.GetLiveness().Word()), Message: nodeMessage(n, st), Addr: n.GetIp()},
	}
	if n.GetRole() == api.Role_ROLE_MANAGER {
		node.ManagerStatus = &swarm.ManagerStatus{Leader: st.GetLeader(), Reachability: swarm.Reachability(st.Reachability()), Addr: n.GetAddress()}
	}
	return node
}

// nodeMessage returns the message in a node's status.
func nodeMessage(n *api.Node, st *api.NodeState) string {
	// A task's view of a node has neither the executor nor the apply version, so the node would
	// look too old.
	if n.GetDescription().GetExecutor() == "" {
		return cmp.Or(st.GetMessage(), n.Moving(st))
	}
	return cmp.Or(clusterhealth.NodeMessage(n, st), n.Moving(st))
}

// FormatNodeSpec shows the settings of a node. ZoneLabel names the zone that the node is in, or is
// moving to.
func FormatNodeSpec(n *api.Node) swarm.NodeSpec {
	labels := make(map[string]string, len(n.GetLabels())+1)
	maps.Copy(labels, n.GetLabels())
	labels[ZoneLabel] = cmp.Or(n.GetNextZone(), n.GetZone())
	return swarm.NodeSpec{
		Annotations: swarm.Annotations{Labels: labels},
		Role:        swarm.NodeRole(n.GetDesiredRole().Word()), Availability: swarm.NodeAvailability(n.GetAvailability().Word()),
	}
}

// FormatNodeResources shows the resources that a node offers.
func FormatNodeResources(d *api.NodeDescription) swarm.Resources {
	return swarm.Resources{NanoCPUs: d.GetNanoCpus(), MemoryBytes: d.GetMemoryBytes(),
		GenericResources: formatGeneric(d.GetGenericResources())}
}

func formatGeneric(counts map[string]int64) (all []swarm.GenericResource) {
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		all = append(all, swarm.GenericResource{DiscreteResourceSpec: &swarm.DiscreteGenericResource{Kind: kind, Value: counts[kind]}})
	}
	return all
}

// Drivers returns the drivers that a spec may name. Docker's clients know them as plugins.
func Drivers() []swarm.PluginDescription {
	return []swarm.PluginDescription{
		{Type: "Log", Name: "journald"}, {Type: "Log", Name: "json-file"}, {Type: "Log", Name: "local"}, {Type: "Log", Name: "syslog"},
		{Type: "Network", Name: "host"}, {Type: "Network", Name: "overlay"},
		{Type: "Volume", Name: "local"},
	}
}

// Machine converts Go's name of an architecture to the kernel's, which Docker shows for nodes.
func Machine(arch string) string {
	switch arch {
	case "amd64":
		return "x86_64"
	case "arm64":
		return "aarch64"
	case "386":
		return "i686"
	case "arm":
		return "armv7l"
	}
	return arch
}

// ParseNode returns the request that gives the node the spec. The request has the node's version,
// and only the settings that differ.
//
// The spec's labels replace the node's. ZoneLabel is not stored: another value moves the node to
// that zone, and without the label the node stays. An empty role or availability changes
// nothing.
func ParseNode(spec *swarm.NodeSpec, n *api.Node) (*api.UpdateNodeRequest, Findings) {
	var found Findings
	r := &api.UpdateNodeRequest{Reference: n.GetId(), Version: n.GetMeta().GetVersion(), LabelsAdd: map[string]string{}}
	if spec.Name != "" && spec.Name != n.GetHostname() {
		found.refuse("Name", "a node is named after its host", "leave the name out, or start the node's daemon with --hostname")
	}
	if availability := found.availability(spec.Availability); availability != n.GetAvailability() {
		r.Availability = availability
	}
	role := api.Role(api.Role_value["ROLE_"+strings.ToUpper(string(spec.Role))])
	if role == api.Role_ROLE_UNSPECIFIED && spec.Role != "" {
		found.refuse("Role", quote(spec.Role)+" is not a role", "use worker or manager")
	} else if role != n.GetDesiredRole() {
		r.Role = role
	}
	if zone, ok := spec.Labels[ZoneLabel]; ok && zone != cmp.Or(n.GetNextZone(), n.GetZone()) {
		if r.Zone = zone; warden.CheckName("zone", zone) != nil {
			found.refuse("Labels", "the label "+ZoneLabel+" moves the node to a zone, and "+quote(zone)+" is not the name of a zone",
				"`wardenctl zone ls` lists the zones")
		}
	}
	for name, value := range spec.Labels {
		if old, ok := n.GetLabels()[name]; name != ZoneLabel && (!ok || old != value) {
			r.LabelsAdd[name] = value
		}
	}
	// If a misspelt label were stored, the node would silently stay in its zone.
	for _, name := range slices.Sorted(maps.Keys(r.LabelsAdd)) {
		if namesZone(name) {
			found.refuse("Labels", "the label "+warden.Clip(name)+" does not move a node to a zone", "write "+ZoneLabel)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(n.GetLabels())) {
		if _, ok := spec.Labels[name]; name != ZoneLabel && !ok {
			r.LabelsRemove = append(r.LabelsRemove, name)
		}
	}
	return r, found
}

// availability reads the field Availability, which may be empty.
func (all *Findings) availability(word swarm.NodeAvailability) api.Availability {
	availability := api.Availability(api.Availability_value["AVAILABILITY_"+strings.ToUpper(string(word))])
	if availability == api.Availability_AVAILABILITY_UNSPECIFIED && word != "" {
		all.refuse("Availability", quote(word)+" is not an availability", "use active, pause or drain")
	}
	return availability
}
