package taskspec

import (
	"fmt"
	"slices"

	"warden"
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

// offerReadAPI returns err, the refusal of the mount m, with a hint at the read-only API if the
// task may be after Docker's API. lacks lists the paths that the zone would have to allow.
func offerReadAPI(err error, zone string, m Mount, lacks []string) error {
	switch {
	case m.IsEngineSocket():
		return warden.Hint(err, fmt.Sprintf("for a proxy or monitoring, an admin can put a read-only API of the zone in the socket's place, "+
			"for every service of the zone: `wardenctl zone update --docker-api read-only %s`. "+
			"The engine's own socket gives root on the node and knows nothing of this cluster. "+
			"To allow it for every service of the zone anyway: "+
			"`wardenctl zone update --bind-mount-add %s %s`", zone, shellword.Quote(m.Source), zone))
	case m.Source == "/run" || m.Source == "/var/run":
		if slices.ContainsFunc(lacks, func(path string) bool { return slices.Contains(engineSockets, path) }) {
			return warden.Hint(err, "the folder holds the Docker Engine's socket, which gives root on the node. "+
				"To get the zone's read-only API (--docker-api read-only), mount only /var/run/docker.sock. If the task needs the whole folder, "+warden.HintOf(err))
		}
	}
	return err
}
