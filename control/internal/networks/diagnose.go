package networks

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/control/internal/core"
	"warden/internal/placing/rootless"
	"warden/store"
)

// diagnosis holds the findings from the replicated state, and the questions to ask nodes.
type diagnosis struct {
	v         *store.View
	usedUp    bool // the address pools are exhausted
	states    map[string]*api.NodeState
	starts    bool // a node is still starting its network
	findings  []*api.NodeFinding
	notes     []*api.NodeFinding
	questions []question
}

// question asks one node to check either the path from one of its tasks to an address, or its
// network in general.
type question struct {
	nodeID string
	ask    *api.CheckNetworkRequest
}

// diagnose looks at the services and the nodes of their tasks, or at all nodes if there is no
// service. The last service is the one that is called. states has what the leader knows of nodes.
// Pure.
func diagnose(v *store.View, states map[string]*api.NodeState, services []*api.Service) *diagnosis {
	d := &diagnosis{v: v, usedUp: v.PoolsUsedUp(), states: states}
	d.hostNetwork(services)
	if len(services) == 0 {
		d.familyNotes()
		for _, n := range v.Nodes() {
			if rootless.Is(n) {
				d.notes = append(d.notes, &api.NodeFinding{NodeId: n.Id, Hostname: n.Hostname,
					Finding: &api.NetworkFinding{Class: "without-root", Text: "it answers no published port, because " + rootless.Why}})
				continue
			}
			d.node(n)
			d.ask(n.Id, &api.CheckNetworkRequest{})
		}
		return d
	}
	callee := services[len(services)-1]
	to := d.service(callee, true)
	if len(services) == 1 {
		d.published(callee)
		d.ipv6Clients(callee)
		d.silentPorts(callee, to)
		d.withholders(callee, to)
		for _, t := range onePerNode(to) {
			d.node(v.Node(t.NodeId))
			d.ask(t.NodeId, &api.CheckNetworkRequest{TaskId: t.Id})
		}
		return d
	}
	from := d.service(services[0], false)
	d.between(services[0], callee)
	// If there are findings already, packets are dropped on purpose, and the nodes would report
	// misleading reasons.
	barred := len(d.findings) > 0
	callers, called := onePerNode(from), onePerNode(slices.DeleteFunc(to, func(t *api.Task) bool { return !t.GetStatus().GetReady() }))
	for _, t := range onePerNode(slices.Concat(callers, called)) {
		d.node(v.Node(t.NodeId))
	}
	if barred || len(callers) == 0 || len(called) == 0 {
		return d
	}
	// Pair the tasks so that every node takes part, and does not only call its own tasks.
	for i := range max(len(callers), len(called)) {
		caller, at, next := callers[i%len(callers)], called[i%len(called)], called[(i+1)%len(called)]
		d.ask(caller.NodeId, &api.CheckNetworkRequest{TaskId: caller.Id, Address: at.Address})
		if at.NodeId == caller.NodeId && next != at {
			d.ask(caller.NodeId, &api.CheckNetworkRequest{TaskId: caller.Id, Address: next.Address})
		}
	}
	return d
}

func (d *diagnosis) ask(nodeID string, r *api.CheckNetworkRequest) {
	if len(d.questions) < checksMax && !slices.ContainsFunc(d.questions, func(q question) bool {
		return q.nodeID == nodeID && proto.Equal(q.ask, r)
	}) {
		d.questions = append(d.questions, question{nodeID, r})
	}
}

// find adds a finding about a node, or about the cluster if n is nil.
func (d *diagnosis) find(n *api.Node, class, hint, format string, args ...any) {
	d.findings = append(d.findings, &api.NodeFinding{NodeId: n.GetId(), Hostname: n.GetHostname(),
		Finding: &api.NetworkFinding{Class: class, Text: fmt.Sprintf(format, args...), Hint: hint}})
}

// node reports why a node cannot connect tasks. Current problems on the host are left for the node
// to report, because its record may be stale.
func (d *diagnosis) node(n *api.Node) {
	switch report := n.GetDescription().GetNetwork(); {
	case n == nil || d.isDown(n.Id) || rootless.Is(n):
	case n.NeedsUpgrade():
		d.find(n, "old-node", "upgrade it", "it runs release %s, which may not enforce newer rules of its zone", core.ReleaseOf(n))
	case len(report.GetKeys()) == 0 && report.GetTrouble() == "":
		d.starts = true
		d.find(n, "starting", "repeat the command in a few seconds. If this stays, see the log of its daemon", "its network is starting")
	case len(report.GetKeys()) == 0:
	case n.Network == nil:
		d.find(n, noAddress, moreAddresses, "the address pools of the cluster are used up, so it has no addresses for tasks")
	case !n.Connects():
		d.find(n, "no-key", "see the log of its daemon", "the cluster refused its tunnel key: another node uses it, or used it before")
	case d.usedUp && d.isFull(n):
		d.find(n, noAddress, moreAddresses, "its tasks have all of its addresses, and the address pools of the cluster are used up")
	}
}

// noAddress is the class of the finding that a node can get no more addresses.
const noAddress = "no-address"

const moreAddresses = "add addresses with `wardenctl swarm update --addr-pool-add PREFIX`"

// isFull reports whether all of the node's task addresses are in use.
func (d *diagnosis) isFull(n *api.Node) bool {
	free := d.v.AddressesOf(n.Id)
	for _, t := range d.v.TasksByNode(n.Id) {
		if t.Address != "" && t.Holds() {
			free--
		}
	}
	return free <= 0
}

func (d *diagnosis) isDown(nodeID string) bool {
	return d.states[nodeID].GetLiveness() == api.Liveness_LIVENESS_DOWN
}

// service reports why a service cannot be called or, if called is false, why it cannot call others.
// It returns the service's running tasks that have an address.
func (d *diagnosis) service(s *api.Service, called bool) (tasks []*api.Task) {
	name, t := s.GetSpec().GetName(), s.GetSpec().GetTask()
	running, ready, why, deaf := 0, 0, "", ""
	for _, task := range d.v.TasksByService(s.Id) {
		if task.DesiredState != api.TaskState_TASK_RUNNING {
			continue
		}
		if task.GetStatus().GetState() != api.TaskState_TASK_RUNNING || task.Absent() {
			why = cmp.Or(why, task.Reason())
			continue
		}
		running++
		if task.GetStatus().GetReady() {
			ready++
		} else if task.Reason() != "" {
			deaf = ": " + task.Reason()
		}
		if task.Address != "" {
			tasks = append(tasks, task)
		}
	}
	connect := fmt.Sprintf("put it into a network: `wardenctl service update --network-add NAME %s`", name)
	see := fmt.Sprintf("see `wardenctl service ps %s`", name)
	switch {
	case t.GetNetwork() == nil:
		d.find(nil, "no-network", connect, "service %s is from before the upgrade and has no network", name)
	case t.SharesHostNetwork():
		d.find(nil, "host-network", connect, "service %s uses the host network, so it has no virtual IP and no name in DNS", name)
	case !t.OwnNetwork():
		d.find(nil, "no-network", connect, "service %s has no network", name)
	case s.GetSpec().GetRun().GetStopped():
		d.find(nil, "no-task", fmt.Sprintf("`docker start %s`", name), "container %s is stopped", name)
	case s.Wanted() == 0:
		d.find(nil, "no-task", fmt.Sprintf("`wardenctl service scale %s=1`", name), "service %s has 0 replicas", name)
	case running == 0:
		if why != "" {
			why = ": " + why
		}
		d.find(nil, "no-task", see, "no task of service %s runs%s", name, why)
	case called && ready == 0:
		d.find(nil, "not-ready",
			"a task without a health check is ready when it listens on a published port of its service. Listening on 127.0.0.1 does not count",
			"no task of service %s is ready%s", name, deaf)
	}
	return tasks
}

// published says why nobody outside can call the service.
func (d *diagnosis) published(s *api.Service) {
	t := s.GetSpec().GetTask()
	if t.OwnNetwork() && len(s.Ports) == 0 && len(t.GetNetwork().GetNetworks()) == 0 {
		name := s.GetSpec().GetName()
		d.find(nil, "no-port", fmt.Sprintf("`wardenctl service update --publish-add PORT %s`, or --network-add NAME", name),
			"service %s publishes no port and is in no network, so nobody can call it", name)
	}
}

// between says why tasks of one service cannot call the other.
func (d *diagnosis) between(from, to *api.Service) {
	if from.Id == to.Id || !from.GetSpec().GetTask().OwnNetwork() || !to.GetSpec().GetTask().OwnNetwork() {
		return
	}
	in := func(s *api.Service) (names []string) {
		for _, a := range s.GetSpec().GetTask().GetNetwork().GetNetworks() {
			names = append(names, a.NetworkName)
		}
		return names
	}
	caller, callee, theirs := from.GetSpec().GetName(), to.GetSpec().GetName(), in(to)
	if slices.ContainsFunc(in(from), func(name string) bool { return slices.Contains(theirs, name) }) {
		return
	}
	zone := from.GetSpec().GetTask().GetZone()
	open := slices.DeleteFunc(slices.Clone(theirs), func(name string) bool { return !slices.Contains(d.v.NetworkByName(name).GetZones(), zone) })
	switch {
	case len(open) > 0:
		d.find(nil, "no-shared-network", fmt.Sprintf("`wardenctl service update --network-add %s %s`", open[0], caller),
			"services %s and %s share no network", caller, callee)
	case len(theirs) > 0:
		d.find(nil, "zone", fmt.Sprintf("create a network for both zones, with --zone %s --zone %s, and add both services to it",
			zone, to.GetSpec().GetTask().GetZone()),
			"services %s and %s share no network, and zone %s cannot use the networks of %s: %s",
			caller, callee, zone, callee, strings.Join(theirs, ", "))
	default:
		d.find(nil, "no-shared-network", "create a network, and add both services to it with `wardenctl service update --network-add`",
			"services %s and %s share no network: %s is in none", caller, callee, callee)
	}
}

// onePerNode returns the first task of each node.
func onePerNode(tasks []*api.Task) (out []*api.Task) {
	seen := map[string]bool{}
	for _, t := range tasks {
		if !seen[t.NodeId] {
			seen[t.NodeId] = true
			out = append(out, t)
		}
	}
	return out
}
