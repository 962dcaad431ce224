package taskspec

import (
	"slices"

	"warden/internal/placing/zonehint"
	"warden/internal/shellword"
)

// engineSockets lists the paths under which stack files mount the Docker Engine's socket.
var engineSockets = []string{"/run/docker.sock", "/var/run/docker.sock"}

// IsEngineSocket reports whether m is a bind mount of the Docker Engine's socket itself. A mount of
// a folder that contains the socket is not.
func (m Mount) IsEngineSocket() bool {
	return m.Type == MountBind && slices.Contains(engineSockets, m.Source)
}

// GivesEngine reports whether m mounts the engine's socket, and the zone allows that path.
func (p Policy) GivesEngine(m Mount) bool {
	m = m.Effective()
	return m.IsEngineSocket() && len(LacksPaths(m.Source, p.BindMounts, guarded)) == 0
}

// GivesReadAPI reports whether the task gets the read-only API in place of the source of m.
func (p Policy) GivesReadAPI(m Mount) bool {
	return p.ReadAPI && m.IsEngineSocket() && !p.GivesEngine(m)
}

// offerReadAPI adds the read-only API to the offer o if the mount m suggests that the task needs
// Docker's API. lacks lists the paths that the zone would have to allow.
func offerReadAPI(o zonehint.Offer, m Mount, lacks []string) zonehint.Offer {
	switch {
	case m.IsEngineSocket():
		o.Lead = "for a proxy or monitoring, an admin can put a read-only API of the zone in the socket's place, " +
			"for every service of the zone: `wardenctl zone update --docker-api read-only " + o.Zone + "`. " +
			"The engine's own socket gives root on the node and knows nothing of this cluster. If the task needs it anyway, allow it"
		o.Flags = "--bind-mount-add " + shellword.Quote(m.Source)
	case m.Source == "/run" || m.Source == "/var/run":
		if slices.ContainsFunc(lacks, func(path string) bool { return slices.Contains(engineSockets, path) }) {
			o.Lead = "the folder holds the Docker Engine's socket, which gives root on the node. " +
				"To get the zone's read-only API (--docker-api read-only), mount only /var/run/docker.sock. " +
				"If the task needs the whole folder, " + o.Lead
		}
	}
	return o
}
