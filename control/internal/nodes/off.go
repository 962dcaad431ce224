package nodes

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/fenced"
	"warden/control/internal/report"
	"warden/policy"
	"warden/store"
)

// confirmOff handles an UpdateNode with an admin's word that a host is off. The word replaces the
// report for which exclusive services wait. A host for which nothing waits is not an error.
func confirmOff(ctx context.Context, s *core.Call, r *api.UpdateNodeRequest) (*api.ChangeReply, error) {
	op := "confirming that node " + warden.Clip(r.Reference) + " is off"
	if err := s.Require(policy.Administer, ""); err != nil {
		return nil, warden.Wrap(op, err)
	}
	if !proto.Equal(r, &api.UpdateNodeRequest{Reference: r.Reference, ConfirmOff: true}) {
		return nil, warden.Errorf(warden.CodeInvalid, op, "a confirmation changes nothing else about the node")
	}
	var notes []string
	reply, err := s.Alter(ctx, func(v *store.View) (core.Change, error) {
		c := core.Change{Kind: api.Kind_KIND_NODE, Action: "confirm node off", Name: r.Reference}
		h, err := findHost(s, v, r.Reference)
		if err != nil {
			return c, warden.Wrap(op, err)
		}
		c.ID, c.Name, notes = h.node.Id, h.node.Hostname, h.effects()
		if !h.awaited() {
			c.Already = &api.Meta{}
			return c, warden.Wrap(op, h.isOn)
		}
		clear := &api.ClearNode{NodeId: c.ID, Off: true, FormerHost: h.isOn != nil}
		c.Ops = []*api.Operation{{Of: &api.Operation_ClearNode{ClearNode: clear}}}
		return c, nil
	})
	if err != nil {
		return nil, err
	}
	reply.Notes = notes
	return reply, nil
}

// host is a node, removed or not, with what a confirmation would end.
type host struct {
	node  *api.Node
	tasks []*api.Task // the fenced ones
	isOn  error       // why the node may be running; nil if it is down or removed
}

// awaited reports whether a confirmation is possible, and would change something.
func (h host) awaited() bool {
	if h.isOn != nil {
		return h.node.Strays == api.Strays_STRAYS_ON_FORMER_HOST
	}
	return len(h.tasks) > 0 || h.node.Strays != api.Strays_STRAYS_NONE
}

// effects says what the confirmation does.
func (h host) effects() (notes []string) {
	name := h.node.Hostname
	switch {
	case !h.awaited():
		return []string{"no exclusive service waits for node " + name + ", so nothing was recorded"}
	case h.isOn != nil:
		return []string{"exclusive services stop waiting for the host that was " + name + " before the restore. This node keeps its tasks"}
	case h.node.Strays == api.Strays_STRAYS_ON_FORMER_HOST:
		notes = append(notes, "exclusive services also stop waiting for the host that was "+name+" before the restore")
	case h.node.Strays != api.Strays_STRAYS_NONE:
		notes = append(notes, "exclusive services stop waiting for tasks that node "+name+" may have started before a restore or a recovery")
	}
	var tasks []string
	for _, t := range h.tasks {
		tasks = append(tasks, t.Name())
	}
	if slices.Sort(tasks); len(tasks) > 0 {
		notes = append(notes, "gave up these tasks of node "+name+": "+report.Some(tasks))
	}
	return notes
}

// findHost returns the node that ref names. A host that has joined again shares its name with a
// removed node, so the node for which something waits takes precedence. If several such nodes have
// the name, the caller must give an ID.
func findHost(s *core.Call, v *store.View, ref string) (host, error) {
	var found []host
	id, err := v.Resolve(api.Kind_KIND_NODE, ref)
	for _, n := range v.Nodes() {
		if n.Id == id || strings.EqualFold(n.Hostname, ref) {
			found = append(found, host{n, v.FencedByNode(n.Id), whyOn(v, s.Cluster.NodeStates([]string{n.Id})[0])})
		}
	}
	for _, t := range removedAs(v, ref) {
		found = append(found, host{fenced.Host(v, t.Id), v.FencedByNode(t.Id), nil})
	}
	// A node can choose another node's ID as its name.
	if i := slices.IndexFunc(found, func(h host) bool { return h.node.Id == ref }); i >= 0 {
		return found[i], nil
	}
	awaited := slices.DeleteFunc(slices.Clone(found), func(h host) bool { return !h.awaited() })
	switch {
	case len(found) == 0:
		return host{}, err
	case len(awaited) == 0:
		return found[0], nil
	case len(awaited) == 1:
		return awaited[0], nil
	}
	var ids []string
	for _, h := range awaited {
		if t := v.Tombstone(h.node.Id); t != nil {
			ids = append(ids, describeRemoved([]*api.Tombstone{t}))
		} else {
			ids = append(ids, h.node.Id)
		}
	}
	return host{}, warden.Hint(warden.Errorf(warden.CodeAmbiguous, "", "exclusive services wait for %d nodes with this name", len(ids)),
		"give the ID of each node whose host is off: "+strings.Join(ids, ", "))
}

// whyOn returns why the node's host may be running, or nil if the node is down.
func whyOn(v *store.View, state *api.NodeState) error {
	wait := fmt.Sprintf("a node that was switched off counts as down after %s", v.Cluster().DownAfter())
	switch {
	case state.GetWaitsAt() != "":
		return warden.Hint(warden.Errorf(warden.CodeInUse, "", "it is connected from %s, and waits for approval", state.GetWaitsAt()),
			"approve it with `wardenctl node approve`, so that it reports its tasks itself. Or turn the host off, and repeat this command")
	case state.GetLiveness() == api.Liveness_LIVENESS_READY:
		return warden.Hint(warden.Errorf(warden.CodeInUse, "", "it is connected"),
			"a connected node reports the end of its tasks itself, and needs no confirmation; "+wait)
	case state.GetLiveness() != api.Liveness_LIVENESS_DOWN:
		return warden.Hint(warden.Errorf(warden.CodeInUse, "", "the leader does not know yet whether it is down"),
			"repeat this command when `wardenctl node ls` shows it as Down; "+wait)
	}
	return nil
}
