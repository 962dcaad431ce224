package servicespec

import (
	"cmp"
	"context"
	"fmt"

	"warden"
	"warden/api"
	"warden/internal/placing/rootless"
	"warden/taskspec"
)

// completeNetwork fills in the defaults of the ports, and chooses the network mode if the spec has
// none.
func completeNetwork(ctx context.Context, spec *api.ServiceSpec, opt Options) (warnings []warden.Reason) {
	for _, p := range spec.Ports {
		p.Protocol, p.Mode = cmp.Or(p.Protocol, api.Protocol_PROTOCOL_TCP), cmp.Or(p.Mode, api.PublishMode_PUBLISH_INGRESS)
	}
	t := spec.Task
	if t.Network.GetMode() != api.NetworkMode_NETWORK_MODE_UNSPECIFIED {
		return nil
	}
	mode := api.NetworkMode_NETWORK_MODE_OWN
	switch {
	case len(spec.Ports) > 0 || len(t.Network.GetNetworks()) > 0:
		// Ports and networks work only in a network namespace of the task's own.
	case opt.Current != nil && opt.Current.GetTask().GetNetwork() == nil:
		if t.Image == warden.HostImage || opt.Nodes == nil || !lacksBridge(ctx, opt.Nodes, t) {
			t.Network = nil
			return nil
		}
		// No task could start on the bridge, so the service loses nothing with a network.
	case t.Image == warden.HostImage:
		mode = api.NetworkMode_NETWORK_MODE_HOST
	case opt.Current == nil && opt.Nodes != nil && spec.EndpointMode == api.EndpointMode_ENDPOINT_MODE_UNSPECIFIED:
		// The spec asks for no network feature, so the image should still run on nodes that have
		// none.
		if why := whyNoNetwork(ctx, opt.Nodes, t.Zone); why != "" && !taskspec.IsFile(t.Image) {
			t.Network = nil
			return []warden.Reason{{Class: WarnEngineBridge, Text: fmt.Sprintf(
				"%s, so the tasks of service %s use the default network of their Docker Engine, where others reach them", why, spec.Name)}}
		}
	}
	t.Network = &api.TaskNetwork{Mode: mode, Networks: t.Network.GetNetworks()}
	return nil
}

// lacksBridge reports whether it is known that no node can put the task on an engine's bridge. The
// bridge of a drained node counts, because the maintenance of a host must not change a service's
// network. The cluster's status counts only active nodes; see MissingBridges in package networks.
func lacksBridge(ctx context.Context, nodes NodeLister, t *api.TaskSpec) (lacks bool) {
	if taskspec.IsFile(t.Image) { // Such an image never runs on an engine.
		return true
	}
	for n, err := range nodes.NodesOf(ctx, t.Zone) {
		if err != nil || n.GetDescription() != nil && !n.LacksBridge() {
			return false
		}
		lacks = lacks || n.LacksBridge()
	}
	return lacks
}

// whyNoNetwork explains why no active node of the zone can give tasks a network of their own. It
// returns "" if a node may be able to, if no active node of the zone is known to have an engine's
// bridge instead, or if listing the nodes fails.
func whyNoNetwork(ctx context.Context, nodes NodeLister, zone string) (why string) {
	for n, err := range nodes.NodesOf(ctx, zone) {
		if err != nil {
			return ""
		}
		// A node has no description until its first session.
		if n.GetAvailability() != api.Availability_AVAILABILITY_ACTIVE || n.GetDescription() == nil || rootless.Is(n) {
			continue
		}
		// A node that has just started does not connect tasks yet, but it reports no trouble
		// either.
		trouble := n.GetDescription().GetNetwork().GetTrouble()
		if n.Connects() || trouble == "" {
			return ""
		}
		if why == "" && !n.LacksBridge() {
			why = fmt.Sprintf("no node of zone %s can connect tasks to networks (%s: %s)", zone, n.GetHostname(), trouble)
		}
	}
	return why
}
