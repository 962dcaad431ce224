package dispatcher

import (
	"math"
	"slices"

	"warden"
	"warden/api"
	"warden/store"
)

// cutPorts returns the valid ports among those that a node reports as silent, each once, without
// unknown fields, and no more than a node watches.
func cutPorts(reported []*api.HostPort) (ports []*api.HostPort) {
	for _, p := range reported[:min(len(reported), warden.FewPortsMax)] {
		if p.GetProtocol().Word() != "" && p.GetPort() > 0 && p.GetPort() <= math.MaxUint16 && !p.In(ports) {
			ports = append(ports, &api.HostPort{Protocol: p.GetProtocol(), Port: p.GetPort()})
		}
	}
	return ports
}

// sameSilence reports whether two statuses name the same silent ports.
func sameSilence(a, b *api.TaskStatus) bool {
	return slices.EqualFunc(cutPorts(a.GetSilent()), b.GetSilent(), func(p, q *api.HostPort) bool { return p.In([]*api.HostPort{q}) })
}

// storable returns the report without its silent ports as long as some manager is too old to know
// that field. The session keeps the whole report, and repeats it when the apply version has risen.
func storable(v *store.View, r *api.TaskReport) *api.TaskReport {
	if len(r.GetStatus().GetSilent()) == 0 || v.ApplyVersion() >= warden.SilentPortsVersion {
		return r
	}
	r = api.Clone(r)
	r.Status.Silent = nil
	return r
}
