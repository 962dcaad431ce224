package taskspec

import (
	"fmt"
	"slices"

	"warden"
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
	return m.IsEngineSocket() && len(LacksPaths(m.Source, p.BindMounts, guarded)) == 0
}

// GivesReadAPI reports whether the task gets the read-only API in place of the source of m.
func (p Policy) GivesReadAPI(m Mount) bool {
	return p.ReadAPI && m.IsEngineSocket() && !p.GivesEngine(m)
}

// offerReadAPI replaces the hint of err, which refuses the mount m for the paths that the zone
// lacks, if the read-only API may be what the task needs.
func offerReadAPI(err error, zone string, m Mount, lacks []string) error {
	const root = "gives root on the node, and knows nothing of this cluster"
	switch {
	case m.IsEngineSocket():
		return warden.Hint(err, fmt.Sprintf("an admin can put a read-only API of the zone in the socket's place, which is what a proxy or monitoring needs: "+
			"`wardenctl zone update --docker-api read-only %s`. The engine's own socket %s; `wardenctl zone update --bind-mount-add %s %s` allows it", zone, root, m.Source, zone))
	case m.Source == "/run" || m.Source == "/var/run":
		if slices.ContainsFunc(lacks, func(path string) bool { return slices.Contains(engineSockets, path) }) {
			return warden.Hint(err, warden.HintOf(err)+". The folder holds the engine's socket, which "+root+
				". To get the zone's read-only API (--docker-api read-only), mount only /var/run/docker.sock")
		}
	}
	return err
}
