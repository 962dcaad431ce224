// Package usage tells operators what their tasks use. It asks the nodes, and stores nothing in the
// state. A node's answer is accepted or refused as a whole. It supplies only the figures of that
// node's own tasks. Every name in a reply comes from the caller's view.
package usage

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/lookup"
	"warden/store"
)

const (
	op = "reading the usage of tasks"

	nodesAtOnce = 64 // the most nodes that one call asks at a time
	nodeCost    = 20 // what a node counts in Limits.UsageTasks; a task counts 1
)

// Usage streams one reply for each selected node. It answers from this manager's replica, and so
// needs no leader. Errors: CodeInvalid; CodeNotFound; CodeAmbiguous; CodeUnsupported.
func Usage(ctx context.Context, s *core.Call, r *api.UsageRequest, send func(*api.NodeUsage) error) error {
	if len(r.GetReferences())+len(r.GetNodes()) > lookup.ReferencesMax {
		return warden.Errorf(warden.CodeInvalid, op, "a request may name at most %d services, tasks and nodes", lookup.ReferencesMax)
	}
	done, err := s.Turn(ctx, op, &s.Limits.UsageCalls)
	if err != nil {
		return err
	}
	defer done()
	replies, err := choose(s.Seen(), r)
	// The object may have just been created through another manager.
	if warden.CodeOf(err) == warden.CodeNotFound && s.CatchUp(ctx) == nil {
		replies, err = choose(s.Seen(), r)
	}
	if err != nil {
		return err
	}
	if s.NodeUsage == nil {
		return core.ErrNoRelay
	}
	var sending sync.Mutex
	asking, ctx := errgroup.WithContext(ctx)
	asking.SetLimit(nodesAtOnce)
	for _, reply := range replies {
		asking.Go(func() error { // ends with ctx
			if err := fill(ctx, s, reply); err != nil {
				return warden.Recode(warden.CodeTimeout, op, err)
			}
			sending.Lock()
			defer sending.Unlock()
			return send(reply)
		})
	}
	return asking.Wait()
}

// fill adds the node's figures to the reply, or the reason why there are none. A node without
// selected tasks is not asked. fill fails only if ctx ends.
func fill(ctx context.Context, s *core.Call, reply *api.NodeUsage) error {
	if s.Limited() {
		if err := s.Limits.UsageTasks.Spend(ctx, s.Who(), min(nodeCost+len(reply.Tasks), s.Limits.UsageTasks.Burst)); err != nil {
			return err
		}
	}
	if len(reply.Tasks) == 0 {
		return nil
	}
	got, err := core.Kept[samples](s).of(ctx, s.Server, reply.NodeId)
	if err != nil {
		return err
	}
	if reply.Error = got.trouble; reply.Error != "" {
		return nil
	}
	reply.ReadNs = got.usage.ReadNs
	for _, t := range reply.Tasks {
		proto.Merge(t, got.usage.Task(t.TaskId))
	}
	return nil
}

// choose returns the replies to a request, without figures. Pure.
func choose(v *store.View, r *api.UsageRequest) (map[string]*api.NodeUsage, error) {
	named := map[string]bool{}
	for _, ref := range r.GetNodes() {
		n, err := lookup.NodeOf(v, ref)
		if err != nil {
			return nil, err
		}
		named[n.Id] = true
	}
	replies := map[string]*api.NodeUsage{}
	replyOf := func(nodeID string) *api.NodeUsage {
		if replies[nodeID] == nil {
			n := v.Node(nodeID)
			replies[nodeID] = &api.NodeUsage{NodeId: nodeID, Hostname: n.GetHostname(),
				NanoCpus: n.GetDescription().GetNanoCpus(), MemoryBytes: n.GetDescription().GetMemoryBytes()}
		}
		return replies[nodeID]
	}
	var tasks []*api.Task
	switch {
	case len(r.GetReferences()) > 0:
		var err error
		if tasks, err = tasksOf(v, r.GetReferences()); err != nil {
			return nil, err
		}
	case len(named) > 0:
		for id := range named {
			replyOf(id)
			tasks = append(tasks, v.TasksByNode(id)...)
		}
	default:
		for _, n := range v.Nodes() {
			replyOf(n.Id)
		}
		tasks = v.Tasks()
	}
	for _, t := range tasks {
		if runs(t) && (len(named) == 0 || named[t.NodeId]) {
			reply := replyOf(t.NodeId)
			reply.Tasks = append(reply.Tasks, &api.TaskUsage{TaskId: t.Id, Name: t.Name(), ServiceId: t.ServiceId,
				ServiceName: t.ServiceName, Zone: cmp.Or(t.GetSpec().GetZone(), warden.DefaultZone)})
		}
	}
	for _, reply := range replies {
		slices.SortFunc(reply.Tasks, byID)
	}
	return replies, nil
}

// tasksOf returns the tasks that the references name, and those of the named services, each once.
func tasksOf(v *store.View, references []string) ([]*api.Task, error) {
	tasks, services := map[string]*api.Task{}, map[string]bool{}
	for _, ref := range references {
		service, task, err := lookup.ServiceOrTask(v, ref)
		switch {
		case err != nil:
			return nil, warden.Wrap(op, err)
		case task != "":
			tasks[task] = v.Task(task)
		default:
			services[service] = true
		}
	}
	for id := range services {
		for _, t := range v.TasksByService(id) {
			tasks[t.Id] = t
		}
	}
	return slices.Collect(maps.Values(tasks)), nil
}

// runs reports whether the task may have a running process, according to the last report of its
// node.
func runs(t *api.Task) bool {
	state := t.GetStatus().GetState()
	return t.GetNodeId() != "" && state >= api.TaskState_TASK_STARTING && !state.Ended()
}

func byID(a, b *api.TaskUsage) int { return strings.Compare(a.TaskId, b.TaskId) }
