package dockerapi

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/go-units"
	engine "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/system"

	"warden/api"
	"warden/dockerspec"
)

// Tools ask for /info before many other requests, and counting reads all tasks. Counts that have
// taken at least countedMany tasks therefore serve the same caller for countsKept.
const (
	countedMany = 1000
	countsKept  = 10 * time.Second
)

// leaderPatience bounds the wait for the leader's view of the nodes. /info answers without it.
const leaderPatience = time.Second

// nodeLoad is what the tasks of one node take.
type nodeLoad struct {
	running, stopped      int
	nanoCPUs, memoryBytes int64 // reserved
}

// loads returns the load of each node by its ID. The caller must not change the result.
func (r *request) loads(ctx context.Context) (map[string]nodeLoad, error) {
	kept := &r.server.loads
	if loads, ok := kept.Load(r.ID); ok {
		return loads.(map[string]nodeLoad), nil
	}
	runs := map[string]bool{} // the services of `docker run`: whether their newest task was counted
	loads, tasks := map[string]nodeLoad{}, 0
	for line, err := range r.replica(ctx, api.Kind_KIND_SERVICE) {
		if err != nil {
			return nil, err
		}
		if s := line.GetObject().GetService(); s.GetSpec().GetRun() != nil {
			runs[s.GetId()] = false
		}
	}
	for line, err := range r.replica(ctx, api.Kind_KIND_TASK) {
		if err != nil {
			return nil, err
		}
		t := line.GetObject().GetTask()
		load := loads[t.GetNodeId()]
		if tasks++; t.Holds() {
			load.nanoCPUs += t.GetSpec().GetResources().GetReserveNanoCpus()
			load.memoryBytes += t.GetSpec().GetResources().GetReserveMemoryBytes()
		}
		counted, isRun := runs[t.GetServiceId()]
		switch {
		case counted, line.Current == nil && t.GetStatus().GetState().Ended():
		case dockerspec.ContainerPhase(nil, t) == engine.StateRunning:
			load.running++
		default:
			load.stopped++
		}
		if loads[t.GetNodeId()] = load; isRun {
			runs[t.GetServiceId()] = true
		}
	}
	unplaced := loads[""]
	for _, counted := range runs {
		if !counted {
			unplaced.stopped++
		}
	}
	loads[""] = unplaced
	if tasks >= countedMany {
		if _, raced := kept.LoadOrStore(r.ID, loads); !raced {
			id := r.ID
			time.AfterFunc(countsKept, func() { kept.Delete(id) })
		}
	}
	return loads, nil
}

// describeCluster turns the description of a manager into that of all nodes that the caller can
// see, in the form of standalone Swarm. Docker's clients print SystemStatus line by line.
func (r *request) describeCluster(ctx context.Context, info *system.Info, view clusterView) {
	loads, err := r.loads(ctx)
	if err != nil {
		info.Warnings = append(info.Warnings, "WARNING: the containers could not be counted: "+withHint(err))
	}
	nodes := view.nodes
	// Only the leader knows the state of every node.
	if info.Swarm.Error == "" && slices.ContainsFunc(nodes, func(l *api.Line) bool { return l.GetNode().GetLiveness() == api.Liveness_LIVENESS_UNKNOWN }) {
		asking := *r
		var cancel func()
		asking.ctx, cancel = context.WithTimeout(ctx, leaderPatience)
		defer cancel()
		if fresh, err := asking.all(api.Kind_KIND_NODE); err == nil {
			nodes = fresh
		}
	}
	status := append(make([][2]string, 0, 3+9*len(nodes)),
		[2]string{"Strategy", cmp.Or(view.cluster.GetPlacementStrategy(), api.PlacementStrategy_PLACEMENT_STRATEGY_SPREAD).Word()},
		[2]string{"Filters", "zone, health, port, constraint, affinity"}, [2]string{"Nodes", strconv.Itoa(len(nodes))})
	total, nanoCPUs, memory := loads[""], int64(0), int64(0)
	for _, line := range nodes {
		n, d := line.GetObject().GetNode(), line.GetObject().GetNode().GetDescription()
		load := loads[n.GetId()]
		total.running, total.stopped = total.running+load.running, total.stopped+load.stopped
		if line.GetNode().GetLiveness() != api.Liveness_LIVENESS_DOWN {
			nanoCPUs, memory = nanoCPUs+d.GetNanoCpus(), memory+d.GetMemoryBytes()
		}
		status = appendNodeStatus(status, line, load)
	}
	info.SystemStatus, info.NCPU, info.MemTotal = status, int(nanoCPUs/1e9), memory
	info.Containers, info.ContainersRunning, info.ContainersStopped = total.running+total.stopped, total.running, total.stopped
}

var nodeHealth = map[api.Liveness]string{api.Liveness_LIVENESS_READY: "Healthy", api.Liveness_LIVENESS_DOWN: "Unhealthy", api.Liveness_LIVENESS_UNKNOWN: "Unknown"}

func appendNodeStatus(status [][2]string, line *api.Line, load nodeLoad) [][2]string {
	n := line.GetObject().GetNode()
	d, labels := n.GetDescription(), dockerspec.NodeLabels(n)
	pairs := slices.Sorted(maps.Keys(labels))
	for i, key := range pairs {
		pairs[i] = key + "=" + labels[key]
	}
	cores := func(nano int64) string { return strconv.FormatFloat(float64(nano)/1e9, 'f', -1, 64) }
	return append(status,
		[2]string{" " + dockerspec.NodeName(n.GetHostname()), n.GetIp()},
		[2]string{"  └ ID", n.GetId()},
		[2]string{"  └ Status", nodeHealth[line.GetNode().GetLiveness()]},
		[2]string{"  └ Availability", n.GetAvailability().Word()},
		[2]string{"  └ Containers", fmt.Sprintf("%d (%d Running, 0 Paused, %d Stopped)", load.running+load.stopped, load.running, load.stopped)},
		[2]string{"  └ Reserved CPUs", cores(load.nanoCPUs) + " / " + cores(d.GetNanoCpus())},
		[2]string{"  └ Reserved Memory", units.BytesSize(float64(load.memoryBytes)) + " / " + units.BytesSize(float64(d.GetMemoryBytes()))},
		[2]string{"  └ Labels", dockerspec.PlainText(strings.Join(pairs, ", "))},
		[2]string{"  └ ServerVersion", dockerspec.PlainText(d.GetVersion())})
}
