package dockerapi

import (
	"net/http"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

var nodeRoutes = []route{
	{pattern: "GET /nodes", handle: listNodes, readOnly: true},
	{pattern: "GET /nodes/{id}", handle: inspectNode, readOnly: true},
	{pattern: "POST /nodes/{id}/update", handle: updateNode, call: api.Control_UpdateNode_FullMethodName},
	{pattern: "DELETE /nodes/{id}", handle: removeNode, call: api.Control_RemoveNode_FullMethodName},
}

func listNodes(r *request) error {
	f, err := r.filters("id", "name", "label", "node.label", "role", "membership")
	if err != nil {
		return err
	}
	for _, choice := range [][]string{{"membership", "accepted", "pending"}, {"role", "manager", "worker"}} {
		key, words := choice[0], choice[1:]
		for i, value := range f[key] {
			if f[key][i] = strings.ToLower(value); !slices.Contains(words, f[key][i]) {
				return dockerError(http.StatusBadRequest, "invalid %s filter: '%s'; use %s or %s", key, warden.Clip(value), words[0], words[1])
			}
		}
	}
	lines, err := r.all(api.Kind_KIND_NODE)
	if err != nil {
		return err
	}
	nodes, err := r.server.nodes.encode(lines, r.clusterOrNil())
	if err != nil {
		return err
	}
	list := r.list()
	for i, line := range lines {
		n := line.GetObject().GetNode()
		// A node has a record only once it has been admitted, so none is pending.
		if !f.prefix("id", n.GetId()) || !f.prefix("name", n.GetHostname()) || !f.equal("role", n.EffectiveRole().Word()) || !f.equal("membership", "accepted") ||
			!f.labels("label", nodes[i].engineLabels) || !f.labels("node.label", nodes[i].labels) {
			continue
		}
		if err := list.addEncoded(nodes[i].json); err != nil {
			return err
		}
	}
	return list.end()
}

func inspectNode(r *request) error {
	line, err := r.find(api.Kind_KIND_NODE, r.id())
	if err != nil {
		return err
	}
	n := line.GetObject().GetNode()
	node := dockerspec.FormatNode(n, line.GetNode(), dockerspec.TrustOf(r.clusterOrNil()))
	if r.Control != nil {
		r.server.shown.note(n.GetId(), n.GetMeta(), node.Spec)
	}
	return r.reply(http.StatusOK, node)
}

// clusterOrNil returns the cluster's record, or nil if the caller cannot read it. It reads the
// manager's replica, which is up to date because the request has just read the nodes.
func (r *request) clusterOrNil() *api.Cluster {
	if r.Control == nil {
		return nil
	}
	c, _ := r.clusterRecord(r.ctx, true)
	return c
}
