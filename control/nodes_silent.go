package control

import (
	"cmp"
	"slices"

	"warden/api"
	"warden/clusterhealth"
	"warden/store"
)

// This file says which secrets a node that is down still has. The tasks of such a node are orphaned
// as soon as they are replaced, although they may still run. The answer therefore comes from the
// node's exposures.

func isDown(s *api.NodeState) bool { return s.GetLiveness() == api.Liveness_LIVENESS_DOWN }

// keptSecrets returns the names of the secrets of which the node has received a value that is still
// in use, sorted. A registry login has the name of its registry. Pure.
func keptSecrets(v *store.View, n *api.Node) (names []string) {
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
		if slices.Contains(versionsOf(s, sv.GetSpec().GetTask()), version) {
			return true
		}
	}
	return false
}

// DownWithSecrets counts the nodes that are down, and have a secret value that is still in use.
// statesOf returns the states of the nodes with the IDs.
func DownWithSecrets(v *store.View, statesOf func(ids []string) []*api.NodeState) (nodes uint64) {
	for _, s := range statesOf(nodeIDs(v.Nodes())) {
		count(&nodes, isDown(s) && len(keptSecrets(v, v.Node(s.NodeId))) > 0)
	}
	return nodes
}

// kept adds a note that names the secrets of a node that is down.
func (r report) kept(v *store.View, n *api.Node, state *api.NodeState) {
	if !isDown(state) {
		return
	}
	if names := keptSecrets(v, n); len(names) > 0 {
		r.Notes = append(r.Notes, clusterhealth.AboutNode(n)+": is down, and may still have these secrets: "+some(names)+
			clusterhealth.RemoveIfStolen(n.Id))
	}
}

// secretsLeft returns a warning if the node is down and may still have secrets. A removal without
// --compromised prints this warning, because the status has no note about a removed node. Call
// secretsLeft before the removal.
func (s *call) secretsLeft(v *store.View, n *api.Node) []string {
	if !slices.ContainsFunc(s.cfg.Cluster.NodeStates([]string{n.Id}), isDown) {
		return nil
	}
	names := keptSecrets(v, n)
	if len(names) == 0 {
		return nil
	}
	return []string{"node " + n.Hostname + " was down, and may still have these secrets: " + some(names) + clusterhealth.RemoveIfStolen(n.Id)}
}

// addKeptSecrets fills in the secrets of the nodes that are down.
func addKeptSecrets(v *store.View, states []*api.NodeState) {
	for _, s := range states {
		if isDown(s) {
			s.KeptSecrets = keptSecrets(v, v.Node(s.NodeId))
		}
	}
}

// downNodesMax bounds SecretUse.down_nodes.
const downNodesMax = 100

// addDownNodes fills in, for each version, the nodes that are down and have received that version.
func (s *call) addDownNodes(v *store.View, uses []*api.SecretUse) {
	for _, state := range s.cfg.Cluster.NodeStates(nodeIDs(v.Nodes())) {
		if !isDown(state) {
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
