package state

import (
	"warden"
	"warden/api"
)

// dataPath returns the UDP ports of the tunnels between nodes.
func dataPath(x *tx) api.DataPath {
	if x.version() < warden.DataPathVersion {
		return warden.TunnelPort
	}
	return api.DataPathOf(x.cluster().GetDataPathPort())
}

// ruleDataPath checks the UDP ports of the tunnels. Nodes switch ports only when they switch keys,
// so a change of the ports must raise the tunnel epoch.
func ruleDataPath(x *tx, old, next *api.Cluster) error {
	if next.GetApplyVersion() < warden.DataPathVersion {
		return nil
	}
	// older rules did not check the field
	if old != nil && old.GetApplyVersion() < warden.DataPathVersion {
		next.DataPathPort = 0
		return nil
	}
	path := api.DataPathOf(next.GetDataPathPort())
	if err := path.Check(); err != nil || old == nil || path == api.DataPathOf(old.GetDataPathPort()) {
		return err
	}
	if next.GetTunnelEpoch() <= old.GetTunnelEpoch() {
		return invalid("changing the data path port needs a new tunnel epoch")
	}
	for _, port := range path.Ports() {
		if s := first[*api.Service](x.txn, api.Kind_KIND_SERVICE, byPort, portKey(api.Protocol_PROTOCOL_UDP, port)); s != nil {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "", "the data path would use UDP ports %s, but service %s publishes port %d/udp", path, s.GetSpec().GetName(), port),
				"choose another port")
		}
	}
	return nil
}
