package dockerapi

import (
	"cmp"
	"context"
	"net/http"
	"runtime"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"

	"warden/api"
)

var systemRoutes = []route{
	{pattern: "GET /_ping", handle: ping, readOnly: true},
	{pattern: "GET /version", handle: showVersion, readOnly: true},
	{pattern: "GET /info", handle: showInfo, readOnly: true},
}

// systemPatience bounds the calls behind /_ping, /version and /info. None of them needs a leader.
const systemPatience = 5 * time.Second

// host is the node that answers a caller.
type host struct {
	*api.InfoReply
	// control is true if the caller can list the cluster's objects here. For the read-only API,
	// that holds on workers too.
	control bool
}

// host describes the node that answers the caller.
func (r *request) host(ctx context.Context) (host, error) {
	switch {
	case r.Local != nil:
		info, err := r.Local.Info(ctx, &api.InfoRequest{Host: true})
		return host{info, info.GetState() == "running" && info.GetRole() == api.Role_ROLE_MANAGER}, api.FromError(err)
	case r.Control != nil:
		who, err := r.Control.WhoAmI(ctx, &api.WhoAmIRequest{})
		return host{&api.InfoReply{
			State: "running", Role: api.Role_ROLE_MANAGER, NodeId: who.GetNodeId(), ClusterId: who.GetClusterId(), Hostname: who.GetHostname(),
			Version: who.GetVersion(), Executor: who.GetExecutor(), Managers: who.GetManagers().GetManagers(),
		}, true}, api.FromError(err)
	}
	var self *api.InfoReply
	if r.Self != nil {
		self = r.Self()
	}
	return host{&api.InfoReply{
		State: "running", Role: self.GetRole(), NodeId: self.GetNodeId(), ClusterId: self.GetClusterId(), Hostname: self.GetHostname(), Description: self.GetDescription(),
	}, true}, nil
}

// swarmState returns Docker's word for the daemon's state.
func (h host) swarmState() swarm.LocalNodeState {
	switch h.GetState() {
	case "running":
		return swarm.LocalNodeStateActive
	case "locked":
		if h.IsLockedWorker() { // Docker's clients would ask for an unlock key.
			return swarm.LocalNodeStateError
		}
		return swarm.LocalNodeStateLocked
	case "uninitialized", "evicted":
		return swarm.LocalNodeStateInactive
	case "starting":
		return swarm.LocalNodeStatePending
	}
	return swarm.LocalNodeStateError
}

// ping answers whatever the state of the node is. The docker command uses the header Swarm only to
// choose the commands in its help.
func ping(r *request) error {
	state := "active/manager"
	if r.Local != nil {
		ctx, cancel := context.WithTimeout(r.ctx, systemPatience)
		defer cancel()
		info, _ := r.Local.Info(ctx, &api.InfoRequest{}) // Without an answer, the state is "error".
		if state = string((host{InfoReply: info}).swarmState()); state == string(swarm.LocalNodeStateActive) {
			state += "/" + info.GetRole().Word()
		}
	}
	header := r.w.Header()
	header.Set("Swarm", state)
	header.Set("Cache-Control", "no-cache, no-store, must-revalidate")
	header.Set("Pragma", "no-cache")
	header.Set("Content-Type", "text/plain; charset=utf-8")
	if r.http.Method == http.MethodHead {
		header.Set("Content-Length", "0")
		return r.reply(http.StatusOK, nil)
	}
	r.w.Write([]byte("OK"))
	return nil
}

func showVersion(r *request) error {
	ctx, cancel := context.WithTimeout(r.ctx, systemPatience)
	defer cancel()
	h, err := r.host(ctx)
	if err != nil {
		return err
	}
	d := h.GetDescription()
	if d.GetArch() == "" && h.control { // runtime.GOARCH may be that of an operator's own machine.
		d = r.ownNode(ctx, h).GetDescription()
	}
	v := system.VersionResponse{
		Platform: system.PlatformInfo{Name: "Warden"}, Version: cmp.Or(h.GetVersion(), r.server.cfg.Version),
		APIVersion: "1." + strconv.Itoa(versionMax), MinAPIVersion: "1." + strconv.Itoa(versionMin),
		Os: "linux", Arch: cmp.Or(d.GetArch(), runtime.GOARCH), GoVersion: runtime.Version(), KernelVersion: r.kernelVersion(d),
	}
	// Clients look for the component by this name.
	v.Components = []system.ComponentVersion{{Name: "Engine", Version: v.Version, Details: map[string]string{
		"ApiVersion": v.APIVersion, "MinAPIVersion": v.MinAPIVersion, "GoVersion": v.GoVersion, "Os": v.Os, "Arch": v.Arch, "Experimental": "false",
		"GitCommit": "", "BuildTime": "", "KernelVersion": v.KernelVersion,
	}}}
	return r.reply(http.StatusOK, v)
}

// ownNode returns the record of the node that answers, or nil if the caller cannot see it.
func (r *request) ownNode(ctx context.Context, h host) *api.Node {
	if h.GetNodeId() != "" {
		for line := range r.Source.Browse(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_NODE, Reference: h.GetNodeId(), Local: true, Purpose: incidental}) {
			return line.GetObject().GetNode()
		}
	}
	return nil
}
