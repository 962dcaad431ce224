package dashboard

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/policy"
)

// theftOf says what an attacker with root on the node would get. The secrets are those that
// `wardenctl node rm --compromised` would list.
func (s *scene) theftOf(n *api.Node) theft {
	t := theft{Node: n.GetId(), Name: n.GetHostname(), Everything: n.GetWasManager(), Secrets: s.stolenSecrets(n),
		Summary: "A thief gets each secret that was ever sent to this node, the configs, variables and output of its tasks, and its volumes. " +
			"The thief can call every task that shares a network with these tasks, and read what clients send to this node's published ports. " +
			"Until the node is removed, it may get further tasks of zone " + n.GetZone() + ", with their secrets."}
	switch {
	case t.Everything && isManager(n):
		t.Summary = "A manager holds the whole state: every secret, login and config of every zone, and the cluster's keys. Whoever controls it can run anything on any node."
		if s.status.GetAutolock() {
			t.Summary += " Autolock protects the state only while the daemon is stopped or locked."
		}
		if s.status.GetAutoUnlock() {
			t.Summary += " Automatic unlock is allowed, so a thief who can use this manager's TPM, token or key service needs no unlock key."
		}
	case t.Everything:
		t.Summary = "This node was a manager, so it has known the whole state and the cluster's keys. Treat every secret as exposed."
	case isManager(n):
		t.Summary = "This node has joined as a manager, but has never connected. Until the node is removed, a thief can connect with its key and get the whole state."
	}
	if !t.Everything && n.GetHadIdentity() {
		t.Summary += " With the SVIDs of its tasks, the thief can pass as their services until the SVIDs expire, " +
			"or until the workload CA is replaced and no program trusts the old one."
	}
	if !t.Everything {
		t.Summary += " With a join token from the host, the thief can join as a new node. A removal with --compromised revokes the tokens of the zone."
	}
	if !s.holds(policy.View, "") {
		t.Limit = "The node may also have had secrets, and may reach services, that your roles do not show."
	}
	s.addStolenData(&t)
	t.Steps = []step{s.removeStolen(n, "If the node is stolen, remove it and give its secrets new values")}
	switch guarded := s.guardedZones(); {
	case slices.Contains(guarded, n.GetZone()):
		t.Summary += " The node also has the zone key. A thief who gets the managers' state or the guard folder as well can open every secret of the zone."
		t.Steps = []step{s.onNode(n, policy.Drain, "If the node is stolen, remove it for good", "node rm --compromised %s"),
			s.step("Ask an owner to replace the zone key in FILE, and only then rotate every secret of the zone", "zone rotate-key FILE")}
	case t.Everything && len(guarded) > 0:
		t.Summary += " Guarded zones are the exception: a manager has their secrets only in encrypted form, and their nodes run only signed services."
	}
	if s.cluster.GetWorkloadCa() != nil && (t.Everything || n.GetHadIdentity()) {
		t.Steps = append(t.Steps, s.step("After the removal, replace the tasks that may still trust the old workload CA", "identity restart"))
	}
	s.addCompanyCA(&t, n)
	for _, seen := range s.seenBy(n) { // The removal rotates neither of these kinds.
		switch st := s.rotation(seen.Secret); {
		case seen.Secret.GetLogin() != nil:
			t.Steps = append(t.Steps, st)
		case seen.Earlier:
			st.Text = "The node had an earlier secret with the name " + seen.Secret.GetName() + ", and the present secret may have the same value. " + st.Text
			t.Steps = append(t.Steps, st)
		}
	}
	return t
}

// addCompanyCA adds what a thief can do towards the company's clients. The scene of an operator who
// is limited to zones has no company CA.
func (s *scene) addCompanyCA(t *theft, n *api.Node) {
	const shown = 3
	company := s.cluster.GetCompanyCa()
	valid := company.Unexpired(s.now.UnixNano())
	if len(valid) == 0 {
		return
	}
	if !t.Everything {
		if n.GetHadIdentity() {
			t.Summary += " Company certificates of its tasks stay valid for up to " + warden.FormatSpan(s.cluster.SVIDLifetime(nil)) +
				" after the removal. A new workload CA does not withdraw them; only the company's revocation of the company CA does."
		}
		return
	}
	t.Summary += " With the key of a company CA, the thief can pose as any name in that CA's domains until the company revokes that CA."
	if company.Newest() != nil {
		t.Steps = append(t.Steps, s.step("After the removal, request a new company CA, and install it", "identity company csr"))
	}
	for _, issuer := range valid[:min(len(valid), shown)] {
		text := "Have the company revoke " + issuer.Text() + ", and confirm the revocation"
		t.Steps = append(t.Steps, s.step(text, "identity company revoked %s", issuer.Serial))
	}
	if len(valid) > shown {
		t.Steps = append(t.Steps, s.step("Do the same for the earlier company CAs", "identity company"))
	}
}

func (s *scene) removeStolen(n *api.Node, text string) step {
	return s.onNode(n, policy.Maintain, text, "node rm --compromised --rotate %s")
}

// seenBy returns the existing secrets of which the node has had a version.
func (s *scene) seenBy(n *api.Node) []*clusterhealth.SeenSecret {
	removal := &api.RemoveNodeReply{AllSecrets: n.GetWasManager(), Exposures: s.exposures[n.GetId()]}
	return clusterhealth.SeenBy([]*api.RemoveNodeReply{removal}, slices.Collect(maps.Values(s.secrets)))
}

func (s *scene) stolenSecrets(n *api.Node) []stolenSecret {
	byID := map[string]stolenSecret{}
	if !n.GetWasManager() {
		for _, e := range s.exposures[n.GetId()] {
			x := byID[e.GetSecretId()]
			x.Name, x.Login, x.Removed = cmp.Or(e.GetRegistry(), e.GetSecretName()), e.GetRegistry() != "", s.secrets[e.GetSecretId()] == nil
			x.Versions, x.Older = append(x.Versions, e.GetVersion()), x.Older+e.GetOlder()
			x.First, x.Last = min(cmp.Or(x.First, millis(e.GetFirstNs())), millis(e.GetFirstNs())), max(x.Last, millis(e.GetLastNs()))
			slices.Sort(x.Versions)
			byID[e.GetSecretId()] = x
		}
	}
	for _, seen := range s.seenBy(n) {
		if !seen.Earlier { // Otherwise the removed secret of that name is listed.
			x := byID[seen.Secret.GetId()]
			x.Name, x.Login, x.Current = nameOf(seen.Secret), seen.Secret.GetLogin() != nil, seen.Current()
			byID[seen.Secret.GetId()] = x
		}
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b stolenSecret) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.First, b.First)) })
}

// tasksAt yields the tasks whose data is on the node. A stolen node is usually down, and the
// cluster orphans the tasks of such a node at once, although they may still run there. A container
// that has ended keeps its output until it is removed.
func (s *scene) tasksAt(nodeID string) iter.Seq[*api.Task] {
	away := s.isSilent(nodeID)
	return func(yield func(*api.Task) bool) {
		for t := range s.allTasks() {
			there := t.Holds() || away && isOrphan(t) || isContainer(s.services[t.GetServiceId()])
			if there && t.GetNodeId() == nodeID && !yield(t) {
				return
			}
		}
	}
}

// addStolenData adds what the node's tasks have and can reach. The cluster does not record which
// configs a worker had earlier.
func (s *scene) addStolenData(t *theft) {
	services, configs, networks, reachable := map[string]bool{}, map[string]bool{}, map[string]bool{}, map[string]bool{}
	for task := range s.tasksAt(t.Node) {
		if s.services[task.GetServiceId()] != nil {
			services[task.GetServiceId()] = true
		}
		for _, r := range s.specOf(task).GetConfigs() {
			configs[r.GetSecretName()] = true
		}
		for _, id := range s.specOf(task).NetworkIDs() {
			if s.networks[id] != nil && (task.Holds() || isOrphan(task)) {
				networks[id] = true
			}
		}
	}
	if t.Everything {
		for _, c := range s.configs {
			configs[c.GetName()] = true
		}
		for id := range s.networks {
			networks[id] = true
		}
	}
	shares := func(spec *api.TaskSpec) bool {
		return slices.ContainsFunc(spec.NetworkIDs(), func(id string) bool { return networks[id] })
	}
	for id, sv := range s.services {
		if !services[id] && !isStopped(sv) && (t.Everything || slices.ContainsFunc(s.specsInUse(sv), shares)) {
			reachable[id] = true
		}
	}
	for _, l := range s.volumes {
		if v := l.GetObject().GetVolume(); v.GetNodeId() == t.Node {
			t.Volumes = append(t.Volumes, v.GetName())
		}
	}
	slices.Sort(t.Volumes)
	t.Services, t.Configs, t.Networks, t.Reachable = sorted(services), sorted(configs), sorted(networks), sorted(reachable)
}
