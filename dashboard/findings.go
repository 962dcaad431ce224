package dashboard

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/convergence"
	"warden/internal/clients/workerzones"
	"warden/policy"
)

// The orders of findings. A cause comes before what may follow from it.
const (
	orderManager = iota + 1
	orderCluster
	orderWorker
	orderUpdate
	orderService
	orderNote
)

// findingsShown is the most workers, and the most services, that get a finding of their own.
const findingsShown = 50

// findings collects the rows of tableFindings.
type findings map[string]any

func (f findings) add(key string, row findingRow) {
	if row.Level = "unwell"; row.Order == orderNote {
		row.Level = "note"
	}
	f[key] = row
}

// findingRows returns what `wardenctl status` reports. Where status sums up several nodes or
// services in one line, each of them gets a finding with its own commands.
func (s *scene) findingRows(services map[string]serviceRow) map[string]any {
	f := findings{}
	nodes := slices.SortedFunc(maps.Values(s.nodes), func(a, b *api.Node) int {
		return cmp.Or(cmp.Compare(a.GetHostname(), b.GetHostname()), cmp.Compare(a.GetId(), b.GetId()))
	})
	ids := slices.SortedFunc(maps.Keys(services), func(a, b string) int { return cmp.Compare(services[a].Name, services[b].Name) })
	silent := s.findManagers(f, nodes)
	s.findUpdates(f, ids, services)
	for _, line := range s.status.GetUnwell() {
		switch {
		case s.subjectOf(line) != nil:
			f.add(line, s.findingOf(line, orderCluster))
		case strings.HasPrefix(line, aboutJob):
			f.add(s.jobFinding(line, orderService, services))
		case strings.HasPrefix(line, clusterhealth.AboutUpdates): // It may quote a task's output.
		case strings.HasPrefix(line, clusterhealth.AboutManagers(s.status)) && silent == s.status.GetManagers()-s.status.GetManagersReachable():
		case strings.HasPrefix(line, clusterhealth.AboutWorkers(s.status)) && s.findWorkers(f, nodes):
		case line == clusterhealth.AboutTasks(s.status) && s.findServices(f, ids, services, nodes):
		default:
			f.add(line, s.findingOf(line, orderCluster))
		}
	}
	for _, line := range s.status.GetNotes() {
		if s.subjectOf(line) == nil && strings.HasPrefix(line, aboutJob) {
			f.add(s.jobFinding(line, orderNote, services))
		} else {
			f.add(line, s.findingOf(line, orderNote))
		}
	}
	return f
}

// subjectOf returns the node that a line of the status is about, or nil. A host name may imitate
// the beginning of a line about another node, so the longest match counts.
func (s *scene) subjectOf(line string) (subject *api.Node) {
	for part := range strings.SplitSeq(line, " (") {
		id, _, _ := strings.Cut(part, ")")
		if n := s.nodes[id]; n != nil && strings.HasPrefix(line, clusterhealth.AboutNode(n)+": ") {
			subject = n
		}
	}
	return subject
}

// findingOf returns the finding for one line of the status. Its commands are made from the records
// and never taken from the line, which may quote a node.
func (s *scene) findingOf(line string, order int) findingRow {
	row := findingRow{Order: order, Text: line}
	switch n := s.subjectOf(line); {
	case n != nil:
		text := strings.TrimPrefix(line, clusterhealth.AboutNode(n))
		row.Node, row.Text = n.GetId(), n.GetHostname()+text
		switch st, remedy := s.states[n.GetId()], clusterhealth.RemoveStolen(n.GetId()); {
		case strings.HasSuffix(line, clusterhealth.RemoveIfStolen(n.GetId())):
			row.Text = "node " + n.GetHostname() + strings.TrimSuffix(strings.TrimPrefix(text, ":"), clusterhealth.RemoveIfStolen(n.GetId()))
			row.Steps = []step{s.removeStolen(n, "If the host is stolen, remove the node for good, and give its secrets new values")}
		case order == orderNote:
		case strings.HasSuffix(st.GetMessage(), remedy): // The node's address may be the thief's.
			row.Text = strings.TrimSuffix(row.Text, remedy)
			row.Steps = []step{s.removeStolen(n, "Remove the node, and give its secrets new values")}
		case strings.HasSuffix(line, clusterhealth.DiskFullEffect), strings.HasSuffix(line, clusterhealth.DiskShortEffect):
			row.Steps = []step{s.onNode(n, policy.Drain, "Remove the node's unused images", "image prune --node %s")}
		case st.GetWaitsAt() != "":
			row.Steps = []step{s.onNode(n, policy.Maintain, "If you have started the node at "+st.GetWaitsAt()+", approve it", "node approve %s")}
		default:
			row.Steps = []step{atHost(n, "Ask the node's daemon", "status")}
		}
	case strings.HasPrefix(line, clusterhealth.AboutAutolock):
		row.Steps = []step{s.needing(policy.Administer, "", s.step("Turn autolock on, and keep the key that the command prints", "swarm update --autolock"))}
	case order == orderNote:
	case strings.HasSuffix(line, ": "+s.cluster.HowToRotateIssuing()):
		row.Text = strings.TrimSuffix(line, ": "+s.cluster.HowToRotateIssuing())
		row.Steps = []step{s.rotateIssuing()}
	case strings.Contains(line, "`"): // The line names its own command.
	default:
		row.Steps = []step{s.step("See the whole status", "status")}
	}
	return row
}

// findManagers adds the managers that do not report, and returns their number.
func (s *scene) findManagers(f findings, nodes []*api.Node) (count uint32) {
	led := s.status.GetLeaderId() != ""
	for _, n := range nodes {
		if !isManager(n) || !n.GetWasManager() {
			continue
		}
		row := findingRow{Order: orderManager, Node: n.GetId(), Steps: []step{atHost(n, "Ask the manager's daemon, and start it if it does not answer", "status")}}
		switch lock, _ := s.lockOf(n); {
		case lock == lockLocked:
			row.Text, row.Steps = "manager "+n.GetHostname()+" is locked", []step{s.step("Unlock it", "swarm unlock")}
			f.add("node "+n.GetId(), row)
			continue
		case lock == lockSilent:
			row.Text = "manager " + n.GetHostname() + " is locked or down"
			row.Steps = append(row.Steps, atHost(n, "If it is locked, unlock it", "swarm unlock"))
		case n.GetId() != s.me.GetNodeId() && !s.states[n.GetId()].GetReachable():
			row.Text = "manager " + n.GetHostname() + " is unreachable"
		default:
			continue
		}
		if led {
			row.Text += ": " + clusterhealth.AboutManagers(s.status)
			if clusterhealth.FolderOwners(s.cluster, s.operators, s.now) != "" {
				row.Steps = append(row.Steps, s.onNode(n, policy.Drain,
					"Its removal stops exported Docker folders. See which operators have them", "node rm --dry-run %s"))
			}
			row.Steps = append(row.Steps, s.onNode(n, policy.Drain, "If it is lost for good, remove it", "node rm --force %s"))
		} else {
			row.Text = "manager " + n.GetHostname() + " may be locked or down: without a leader, nobody knows which managers are up"
		}
		f.add("node "+n.GetId(), row)
		count++
	}
	return count
}

// findWorkers adds the workers that are not ready. It reports whether there are any, and it has
// added them all.
func (s *scene) findWorkers(f findings, nodes []*api.Node) bool {
	count := 0
	for _, n := range nodes {
		st := s.states[n.GetId()]
		if isManager(n) || st == nil || st.GetLiveness() == api.Liveness_LIVENESS_READY {
			continue
		}
		if count++; count > findingsShown {
			return false
		}
		row := findingRow{Order: orderWorker, Node: n.GetId(), Text: "worker " + n.GetHostname() + " has not reported to the leader yet",
			Steps: []step{atHost(n, "Ask the node's daemon, and start it if it does not answer", "status")}}
		if st.GetLiveness() == api.Liveness_LIVENESS_DOWN {
			row.Text = "worker " + n.GetHostname() + " is down"
			row.Steps = append(row.Steps, s.onNode(n, policy.Drain, "If it is lost for good, remove it", "node rm %s"))
		}
		f.add("node "+n.GetId(), row)
	}
	return count > 0
}

// onService returns a step with a command that ends with the service.
func (s *scene) onService(id string, right policy.Right, text, command string) step {
	spec := s.services[id].GetSpec()
	return s.needing(right, spec.GetTask().GetZone(), s.step(text, command+" %s", reference(spec.GetName(), id)))
}

// findUpdates adds the paused updates.
func (s *scene) findUpdates(f findings, ids []string, services map[string]serviceRow) {
	for _, id := range ids {
		u := services[id].Update
		if u == nil || !u.Paused {
			continue
		}
		row := findingRow{Order: orderUpdate, Service: id, Text: strings.TrimSuffix(clusterhealth.AboutUpdates+services[id].Name+" is paused: "+u.Message, ": "),
			Steps: []step{s.onService(id, policy.View, "See why its tasks have failed", "service ps"),
				s.onService(id, policy.Logs, "Read what the tasks have printed", "service logs --tail 50")}}
		sv := s.services[id]
		if sv.PausedWithWayBack() {
			back := "Go back to the last version that worked"
			if slices.Contains(s.guardedZones(), sv.GetSpec().GetTask().GetZone()) {
				// A signer should use another terminal, because logs that were shown in this one
				// can hold escape sequences that forge what the signer sees.
				back += ", as a signer of the zone and in another terminal"
			}
			row.Steps = append(row.Steps, s.onService(id, policy.Deploy, back, "service rollback"))
		}
		again := "service update"
		if sv.GetUpdateStatus().GetRebalances() {
			again = "service rebalance"
		}
		row.Steps = append(row.Steps, s.onService(id, policy.Deploy, "When the cause is gone, continue the update", again))
		f.add("update "+id, row)
	}
}

// findServices adds the services that lack tasks. It reports whether there are any, and it has
// added them all.
func (s *scene) findServices(f findings, ids []string, services map[string]serviceRow, nodes []*api.Node) bool {
	count := 0
	for _, id := range ids {
		sv := services[id]
		if sv.Running+sv.Done >= sv.Wanted {
			continue
		}
		if count++; count > findingsShown {
			return false
		}
		row := findingRow{Order: orderService, Service: id, Text: fmt.Sprintf("service %s runs %d of %d tasks", sv.Name, sv.Running, sv.Wanted-sv.Done)}
		if len(sv.Waits) > 0 {
			row.Text += ": " + cmp.Or(sv.Waits[0].Why, sv.Waits[0].State)
		}
		if slices.ContainsFunc(s.tasks[id], func(l *api.Line) bool {
			return taskOf(l).GetDesiredState() == api.TaskState_TASK_RUNNING && taskOf(l).GetStatus().GetReasonClass() != ""
		}) {
			row.Steps = []step{s.onService(id, policy.View, "See why each node refuses the tasks", "service explain")}
			if zones := workerzones.Of(slices.Values(nodes)); zones != nil && sv.Zone == warden.DefaultZone {
				row.Steps = append(row.Steps, s.step("The service is in zone "+sv.Zone+", but "+zones.String()+". See whether it can move", "status"))
			}
			if !slices.ContainsFunc(nodes, func(n *api.Node) bool {
				return n.GetZone() == sv.Zone && n.GetAvailability() == api.Availability_AVAILABILITY_ACTIVE
			}) {
				row.Steps = append(row.Steps, step{Text: "No node of the zone is active, so " + convergence.Remedy(s.services[id].GetSpec(), nodes)})
			}
		} else {
			row.Steps = []step{s.onService(id, policy.View, "See its tasks and their errors", "service ps"),
				s.onService(id, policy.Logs, "Read what the tasks have printed", "service logs --tail 50")}
		}
		f.add("service "+id, row)
	}
	return count > 0
}
