package dockerapi

import (
	"cmp"
	"context"
	"maps"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

// leaderlessText is Swarm's text for managers without a leader.
const leaderlessText = "The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online."

// trustsWarnings is the minor number of the first API version whose clients print only the server's
// warnings.
const trustsWarnings = 42

// showInfo describes the node that answers, and on a manager also the other nodes. It needs only
// that node's replica, so it also answers while the managers have no leader.
func showInfo(r *request) error {
	ctx, cancel := context.WithTimeout(r.ctx, systemPatience)
	defer cancel()
	h, err := r.host(ctx)
	if err != nil {
		return err
	}
	cluster, view := r.swarmInfo(ctx, h)
	d := cmp.Or(h.GetDescription(), view.own.GetDescription())
	resources := dockerspec.FormatNodeResources(d)
	info := system.Info{
		ID: h.GetNodeId(), Name: h.GetHostname(), ServerVersion: cmp.Or(h.GetVersion(), r.server.cfg.Version), Swarm: cluster,
		Containers: len(h.GetTasks()), ContainersRunning: len(h.GetTasks()), DockerRootDir: h.GetStateDir(),
		OperatingSystem: "Warden", OSType: "linux", Architecture: dockerspec.Machine(d.GetArch()),
		NCPU: int(resources.NanoCPUs / 1e9), MemTotal: resources.MemoryBytes, GenericResources: resources.GenericResources,
		SystemTime: time.Now().UTC().Format(time.RFC3339Nano), IndexServerAddress: "https://index.docker.io/v1/",
		LoggingDriver: "local", DefaultRuntime: cmp.Or(h.GetExecutor(), d.GetExecutor()),
		Labels: []string{}, DriverStatus: [][2]string{}, SecurityOptions: []string{}, CDISpecDirs: []string{},
	}
	info.KernelVersion = r.kernelVersion(d)
	for _, name := range slices.Sorted(maps.Keys(d.GetEngineLabels())) {
		info.Labels = append(info.Labels, name+"="+d.GetEngineLabels()[name])
	}
	for _, a := range d.GetAbilities() {
		info.MemoryLimit = info.MemoryLimit || a.GetLimitsMemory()
		info.CPUCfsQuota = info.CPUCfsQuota || a.GetLimitsCpu()
	}
	info.SwapLimit, info.CPUCfsPeriod = info.MemoryLimit, info.CPUCfsQuota
	plugins := map[string]*[]string{"Log": &info.Plugins.Log, "Network": &info.Plugins.Network, "Volume": &info.Plugins.Volume}
	for _, driver := range dockerspec.Drivers() {
		*plugins[driver.Type] = append(*plugins[driver.Type], driver.Name)
	}
	if r.Control != nil && h.control {
		r.describeCluster(ctx, &info, view)
	}
	if h.GetMessage() != "" && cluster.Error == "" {
		info.Warnings = append(info.Warnings, "WARNING: "+h.GetMessage())
	}
	for _, trouble := range h.GetTroubles() {
		info.Warnings = append(info.Warnings, "WARNING: "+withHint(trouble.Err()))
	}
	if r.Control == nil {
		info.Warnings = append(info.Warnings, "WARNING: this socket is a read-only view of the task's zone; the cluster's settings are hidden, and their values above are placeholders")
	}
	// Without any warning, old clients make up their own from the fields about an engine's kernel.
	if len(info.Warnings) == 0 && r.version < trustsWarnings {
		info.Warnings = []string{"NOTE: this is a Warden cluster, and not a single Docker Engine"}
	}
	return r.reply(http.StatusOK, info)
}

// kernelVersion returns the release of a node's kernel. A task does not get it, because the release
// tells an intruder which flaws the node has.
func (r *request) kernelVersion(d *api.NodeDescription) string {
	if r.Control == nil {
		return ""
	}
	return d.GetKernelVersion()
}

// withHint returns the text of an error together with its hint.
func withHint(err error) string {
	if hint := warden.HintOf(err); hint != "" {
		return err.Error() + "; " + hint
	}
	return err.Error()
}

// clusterView holds the records that swarmInfo has read. Those that the caller cannot see are nil.
type clusterView struct {
	own     *api.Node
	nodes   []*api.Line
	cluster *api.Cluster
}

// swarmInfo describes the node's place in its cluster. The counts cover the managers, and the
// workers that the caller can see.
func (r *request) swarmInfo(ctx context.Context, h host) (info swarm.Info, view clusterView) {
	info = swarm.Info{LocalNodeState: h.swarmState(), ControlAvailable: h.control}
	switch info.LocalNodeState {
	case swarm.LocalNodeStateActive:
	case swarm.LocalNodeStateLocked:
		info.Error = swarmTexts[warden.CodeLocked] + " It needs the unlock key whose ID is " + h.GetUnlockKeyId() + "."
		return info, view
	case swarm.LocalNodeStateError:
		info.Error = h.GetMessage()
		fallthrough
	default:
		return info, view
	}
	info.NodeID = h.GetNodeId()
	address := h.GetDescription().GetAdvertise()
	for _, m := range h.GetManagers() {
		info.RemoteManagers = append(info.RemoteManagers, swarm.Peer{NodeID: m.GetNodeId(), Addr: m.GetAddress()})
		if m.GetNodeId() == info.NodeID {
			address = m.GetAddress()
		}
	}
	if r.Control != nil {
		info.NodeAddr, _, _ = net.SplitHostPort(address)
	}
	if !h.control {
		return info, view
	}
	// Every operator knows the managers, even without seeing their nodes.
	hidden := map[string]bool{}
	for _, m := range info.RemoteManagers {
		hidden[m.NodeID] = true
	}
	for line, err := range r.replica(ctx, api.Kind_KIND_NODE) {
		if err != nil {
			info.Error = withHint(err)
			break
		}
		n := line.GetObject().GetNode()
		view.nodes = append(view.nodes, line)
		delete(hidden, n.GetId())
		if info.Nodes++; n.EffectiveRole() == api.Role_ROLE_MANAGER {
			info.Managers++
		}
		if n.GetId() == info.NodeID {
			view.own, info.NodeAddr = n, cmp.Or(info.NodeAddr, n.GetIp())
		}
	}
	info.Managers += len(hidden)
	info.Nodes += len(hidden)
	// Clients expect a cluster wherever ControlAvailable is true.
	info.Cluster = &swarm.ClusterInfo{ID: h.GetClusterId(), Spec: dockerspec.FormatSwarmSpec(nil)}
	if r.Control == nil {
		return info, view
	}
	if c, err := r.clusterRecord(ctx, true); err == nil {
		*info.Cluster, view.cluster = dockerspec.FormatSwarm(c), c
	}
	if who, err := r.Control.WhoAmI(ctx, &api.WhoAmIRequest{}); err == nil && who.GetNoLeader() {
		info.Error = leaderlessText
	}
	return info, view
}

// clusterRecord reads the cluster's record. With replica, the manager answers at once from its own
// copy, which may be behind.
func (r *request) clusterRecord(ctx context.Context, replica bool) (*api.Cluster, error) {
	reply, err := r.Control.List(ctx, &api.ListRequest{Kind: api.Kind_KIND_CLUSTER, Local: replica})
	if err != nil {
		return nil, api.FromError(err)
	}
	if len(reply.GetObjects()) == 0 {
		return nil, warden.Errorf(warden.CodeUnavailable, "reading the cluster's settings", "this manager has not received the state yet")
	}
	return reply.Objects[0].GetCluster(), nil
}
