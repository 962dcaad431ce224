package dashboard

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/convergence"
	"warden/internal/clients/finding"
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
	orderWarning
	orderNote
)

// findingsShown is the most workers, and the most services, that get a finding of their own.
const findingsShown = 50

// findings collects the rows of tableFindings.
type findings map[string]any

func (f findings) add(key string, row findingRow) {
	switch row.Order {
	case orderNote:
		row.Level = "note"
	case orderWarning:
		row.Level = "warning"
	default:
		row.Level = "unwell"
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
	byName := map[string]string{}
	for _, id := range ids {
		byName[services[id].Name] = id
	}
	all := finding.Of(s.status)
	copied := map[string]bool{} // by node ID
	for _, found := range all {
		k, id := finding.KindOf(found), byName[found.About[finding.Service]]
		row, key := s.findingOf(found, id), found.Text
		switch {
		case k == finding.UpdatePaused, // The text may quote a task's output.
			k == finding.ManagersUnreachable && silent == s.status.GetManagers()-s.status.GetManagersReachable(),
			k == finding.WorkersNotReady && s.findWorkers(f, nodes),
			k == finding.TasksMissing && s.findServices(f, ids, services, nodes):
			continue
		case k == finding.RoundFailed: // The advice may quote a task's output.
			if row.Text = found.Text; services[id].Rounds != nil {
				row.Text = strings.TrimSuffix(row.Text+": "+services[id].Rounds.Why, ": ")
			}
		case (k == finding.CrashLoop || k == finding.StartLoop) && id != "":
			// The advice may quote a task's output.
			row.Text, key = s.withLastFailure(found.Text, id, found.About[finding.Task]), id
		case k == finding.StolenUsable:
			// The row's key reaches the page too.
			row.Text, key = withoutJobQuote(row.Text), withoutJobQuote(key)
		case k.Code != found.Code: // The text of an unknown kind may quote a task's output.
			row.Text = "a manager of a newer release reports [" + found.Code + "]; `wardenctl status` has the details"
			key = found.About[finding.Node] + " " + id
		case k == finding.NodeKeyCopied:
			copied[row.Node] = true
		case row.Node != "" && copied[row.Node]: // The node's address may be the thief's.
			row.Steps = nil
		}
		f.add(found.Code+" "+key, row)
	}
	return f
}

// findingOf returns the row for one finding of the status. service is the ID of its service, or "".
func (s *scene) findingOf(found *api.Finding, service string) findingRow {
	k, n := finding.KindOf(found), s.nodes[found.About[finding.Node]]
	row := findingRow{Order: orderCluster, Text: found.Text, Node: n.GetId(), Service: service}
	switch {
	case found.Severity == finding.Warning:
		row.Order = orderWarning
	case !finding.IsProblem(found):
		row.Order = orderNote
	case service != "":
		row.Order = orderService
	}
	// The row links to the node, so its text needs no node ID.
	if rest, ok := strings.CutPrefix(row.Text, clusterhealth.AboutNode(n)); ok {
		if row.Text = n.GetHostname() + rest; k == finding.DownWithSecrets {
			row.Text = "node " + n.GetHostname() + strings.TrimPrefix(rest, ":")
		}
	}
	for _, r := range finding.Ready(found) {
		row.Steps = append(row.Steps, s.remedy(r, n, service, found.About))
	}
	switch {
	case k == finding.IssuingExposed, k == finding.IssuingExpiring:
		row.Steps = []step{s.rotateIssuing()}
	case len(row.Steps) < len(k.Remedies) && hasPlainAdvice(k):
		// The advice stands in for the missing steps.
		row.Text += found.Advice
	}
	if len(row.Steps) == 0 && found.Severity != finding.Note {
		row.Steps = []step{s.step("See the whole status", "status")}
	}
	return row
}

// remedy returns a remedy as a step for a node, or for the service with an ID. The other
// placeholders get their values from about.
func (s *scene) remedy(r finding.Remedy, n *api.Node, service string, about map[string]string) step {
	var words []string
	spec := s.services[service].GetSpec()
	known := map[string]string{finding.Node: n.GetId(), finding.Service: reference(spec.GetName(), service)}
	command := os.Expand(strings.TrimPrefix(r.Command, "wardenctl "), func(name string) string {
		words = append(words, cmp.Or(known[name], about[name]))
		return "%s"
	})
	st := s.step(r.Text, command, words...)
	switch zone := cmp.Or(spec.GetTask().GetZone(), n.GetZone(), about[finding.Zone]); {
	case r.Right == "":
		return atHost(n, r.Text, command)
	case r.Right == policy.View: // Whoever sees the finding may look at its objects.
		return st
	case r.Right == policy.Administer || needsAdmin(n):
		return s.needing(r.Right, "", st)
	case zone != "":
		return s.needing(r.Right, zone, st)
	}
	return st
}

// remedies is like remedy, for several remedies that have no other placeholders.
func (s *scene) remedies(n *api.Node, service string, all ...finding.Remedy) (steps []step) {
	for _, r := range all {
		steps = append(steps, s.remedy(r, n, service, nil))
	}
	return steps
}

// findManagers adds the managers that do not report, and returns their number.
func (s *scene) findManagers(f findings, nodes []*api.Node) (count uint32) {
	led := s.status.GetLeaderId() != ""
	for _, n := range nodes {
		if !isManager(n) || !n.GetWasManager() {
			continue
		}
		if s.isReplaced(n) { // The finding ManagerReplaced has its own row.
			continue
		}
		row := findingRow{Order: orderManager, Node: n.GetId(), Steps: s.remedies(n, "", finding.AskDaemon)}
		switch lock, _ := s.lockOf(n); {
		case lock == lockLocked:
			row.Text, row.Steps = "manager "+n.GetHostname()+" is locked", []step{s.step("Unlock it", "swarm unlock")}
			f.add("node "+n.GetId(), row)
			continue
		case lock == lockSilent:
			row.Text = "manager " + n.GetHostname() + " is locked or down"
			row.Steps = append(row.Steps, s.remedies(n, "", finding.Unlock)...)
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
			row.Steps = append(row.Steps, s.remedies(n, "", finding.RemoveManager)...)
		} else {
			row.Text = "manager " + n.GetHostname() + " may be locked or down: without a leader, nobody knows which managers are up"
		}
		f.add("node "+n.GetId(), row)
		count++
	}
	return count
}

// isReplaced reports whether the status takes a manager for the old record of a reinstalled host.
func (s *scene) isReplaced(n *api.Node) bool {
	return slices.ContainsFunc(s.status.GetFindings(), func(f *api.Finding) bool {
		return f.Code == finding.ManagerReplaced.Code && f.About[finding.Node] == n.GetId()
	})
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
			Steps: s.remedies(n, "", finding.AskDaemon)}
		if st.GetLiveness() == api.Liveness_LIVENESS_DOWN {
			row.Text = "worker " + n.GetHostname() + " is down"
			row.Steps = append(row.Steps, s.remedies(n, "", finding.RemoveWorker)...)
		}
		f.add("node "+n.GetId(), row)
	}
	return count > 0
}

// findUpdates adds the paused updates.
func (s *scene) findUpdates(f findings, ids []string, services map[string]serviceRow) {
	for _, id := range ids {
		u := services[id].Update
		if u == nil || !u.Paused {
			continue
		}
		row := findingRow{Order: orderUpdate, Service: id, Text: strings.TrimSuffix(clusterhealth.AboutUpdates+services[id].Name+" is paused: "+u.Message, ": "),
			Steps: s.remedies(nil, id, finding.SeeTasks, finding.ReadLogs)}
		sv := s.services[id]
		if sv.PausedWithWayBack() {
			back := finding.RollBack
			if slices.Contains(s.guardedZones(), sv.GetSpec().GetTask().GetZone()) {
				// A signer should use another terminal, because logs that were shown in this one
				// can hold escape sequences that forge what the signer sees.
				back.Text += ", as a signer of the zone and in another terminal"
			}
			row.Steps = append(row.Steps, s.remedies(nil, id, back)...)
		}
		again := finding.Continue
		if sv.GetUpdateStatus().GetRebalances() {
			again.Command = "wardenctl service rebalance $Service"
		}
		row.Steps = append(row.Steps, s.remedies(nil, id, again)...)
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
			row.Steps = s.remedies(nil, id, finding.Explain)
			if zones := workerzones.Of(slices.Values(nodes)); zones != nil && sv.Zone == warden.DefaultZone {
				row.Steps = append(row.Steps, s.step("The service is in zone "+sv.Zone+", but "+zones.String()+". See whether it can move", "status"))
			}
			if !slices.ContainsFunc(nodes, func(n *api.Node) bool {
				return n.GetZone() == sv.Zone && n.GetAvailability() == api.Availability_AVAILABILITY_ACTIVE
			}) {
				row.Steps = append(row.Steps, step{Text: "No node of the zone is active, so " + convergence.Remedy(s.services[id].GetSpec(), nodes)})
			}
		} else {
			row.Steps = s.remedies(nil, id, finding.SeeTasks, finding.ReadLogs)
		}
		f.add("service "+id, row)
	}
	return count > 0
}
