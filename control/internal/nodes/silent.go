package nodes

import (
	"cmp"
	"slices"

	"warden/api"
	"warden/clusterhealth"
	"warden/control/internal/core"
	"warden/control/internal/report"
	"warden/control/internal/secrets"
	"warden/internal/clients/finding"
	"warden/store"
)

// This file says which secrets a node that is down still has. The tasks of such a node are orphaned
// as soon as they are replaced, although they may still run. The answer therefore comes from the
// node's exposures.

func IsDown(s *api.NodeState) bool { return s.GetLiveness() == api.Liveness_LIVENESS_DOWN }

// KeptSecrets returns the names of the secrets of which the node has received a value that is still
// in use, sorted. A registry login has the name of its registry. Pure.
func KeptSecrets(v *store.View, n *api.Node) (names []string) {
	add := func(s *api.Secret) { names = append(names, cmp.Or(s.GetLogin().GetRegistry(), s.Name)) }
	for _, e := range v.ExposuresByNode(n.GetId()) {
		if s := v.Secret(e.SecretId); s != nil && inUse(v, s, e.Version) {
			add(s)
		}
	}
	if n.EffectiveRole() == api.Role_ROLE_MANAGER && n.GetWasManager() {
		for _, s := range v.Secrets() {
			if !s.Guarded {
				add(s)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// inUse reports whether the version is the secret's current one, or a service pins it.
func inUse(v *store.View, s *api.Secret, version uint64) bool {
	if version == s.CurrentVersion {
		return true
	}
	for sv := range v.ServicesBySecret(s.Id) {
		if slices.Contains(secrets.VersionsOf(s, sv.GetSpec().GetTask()), version) {
			return true
		}
	}
	return false
}

// ReportKept adds a note that names the secrets of a node that is down.
func ReportKept(r report.Status, v *store.View, n *api.Node, state *api.NodeState) {
	if IsDown(state) {
		is := "down"
		if n.EffectiveRole() == api.Role_ROLE_MANAGER && v.Cluster().GetAutolock() {
			is += " or waits for `wardenctl swarm unlock`"
		}
		r.Add(finding.DownWithSecrets, n, is, KeptSecrets(v, n))
	}
}

// secretsLeft returns a warning if the node is down and may still have secrets. A removal without
// --compromised prints this warning, because the status has no note about a removed node. Call
// secretsLeft before the removal.
func secretsLeft(s *core.Call, v *store.View, n *api.Node) []string {
	if !slices.ContainsFunc(s.Cluster.NodeStates([]string{n.Id}), IsDown) {
		return nil
	}
	return report.Line("node "+n.Hostname+" was down, and may still have these secrets: ",
		KeptSecrets(v, n), clusterhealth.RemoveIfStolen(n.Id))
}

// AddKeptSecrets fills in the secrets of the nodes that are down.
func AddKeptSecrets(v *store.View, states []*api.NodeState) {
	for _, s := range states {
		if IsDown(s) {
			s.KeptSecrets = KeptSecrets(v, v.Node(s.NodeId))
		}
	}
}

// downNodesMax bounds SecretUse.down_nodes.
const downNodesMax = 100

// AddDownNodes fills in, for each version, the nodes that are down and have received that version.
func AddDownNodes(s *core.Call, v *store.View, uses []*api.SecretUse) {
	for _, state := range s.Cluster.NodeStates(core.NodeIDs(v.Nodes())) {
		if !IsDown(state) {
			continue
		}
		for _, u := range uses {
			if len(u.DownNodes) < downNodesMax && v.Object(api.Kind_KIND_EXPOSURE, store.ExposureID(state.NodeId, u.SecretId, u.Version)) != nil {
				u.DownNodes = append(u.DownNodes, v.Node(state.NodeId).GetHostname())
			}
		}
	}
	for _, u := range uses {
		slices.Sort(u.DownNodes)
	}
}
