package dockerapi

import (
	"encoding/json"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/dockerspec"
)

// nodeEncoder encodes lists of nodes. It remembers the nodes of one list, because the docker
// command asks for all nodes five times a second while it waits for a service. The zero value is
// ready to use. Safe for concurrent use.
type nodeEncoder struct{ last atomic.Pointer[encodedNodes] }

// encodedNodes does not change once a nodeEncoder holds it.
type encodedNodes struct {
	cluster *api.Cluster // as the caller saw it; it decides each node's TLSInfo
	nodes   map[nodeFacts]*encodedNode
}

// nodeFacts holds all that dockerspec.FormatNode reads of a line. A record never changes, so its
// address stands for its content.
type nodeFacts struct {
	record                        *api.Node
	liveness                      api.Liveness
	message, moving, reachability string
	leader                        bool
}

func factsOf(line *api.Line) nodeFacts {
	n, st := line.GetObject().GetNode(), line.GetNode()
	return nodeFacts{n, st.GetLiveness(), st.GetMessage(), n.Moving(st), st.Reachability(), st.GetLeader()}
}

type encodedNode struct {
	json                 []byte
	labels, engineLabels map[string]string
}

// encode returns the node of each line, in the same order. The caller must not change the nodes.
func (e *nodeEncoder) encode(lines []*api.Line, cluster *api.Cluster) ([]*encodedNode, error) {
	var known map[nodeFacts]*encodedNode
	if last := e.last.Load(); last != nil && proto.Equal(last.cluster, cluster) {
		known = last.nodes
	}
	nodes, allKnown := make([]*encodedNode, len(lines)), true
	for i, line := range lines {
		nodes[i] = known[factsOf(line)]
		allKnown = allKnown && nodes[i] != nil
	}
	if allKnown {
		return nodes, nil
	}
	trust, next := dockerspec.TrustOf(cluster), make(map[nodeFacts]*encodedNode, len(lines))
	for i, line := range lines {
		if nodes[i] == nil {
			shown := dockerspec.FormatNode(line.GetObject().GetNode(), line.GetNode(), trust)
			encoded, err := json.Marshal(&shown)
			if err != nil {
				return nil, err
			}
			nodes[i] = &encodedNode{encoded, shown.Spec.Labels, shown.Description.Engine.Labels}
		}
		next[factsOf(line)] = nodes[i]
	}
	e.last.Store(&encodedNodes{cluster, next})
	return nodes, nil
}
