package plane

import (
	"context"
	"errors"
	"io/fs"
	"os"

	"warden"
	"warden/api"
	"warden/network"
	"warden/network/vetted"
)

// guarded holds the charter of a guarded node, and the vetted state. Until the first charter
// arrives, the view is empty, so the reconciler leaves the host as an earlier process has set it
// up.
type guarded struct {
	charter   *vetted.Charter // nil until the first charter arrives
	viewed    *vetted.Charter // the charter with which the view was last updated
	view      vetted.View
	isTold    bool   // the daemon has called Guard, perhaps to say that it has no charter
	preshared []byte // empty if the node may have no tunnel
}

// findGuarded returns an empty state if the process's folder belongs to a guarded node, and nil
// otherwise.
func findGuarded() *guarded {
	if _, err := os.Lstat(guardedFile); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return &guarded{}
}

// trouble says why a guarded node has no tunnel. It returns nil if g is nil.
func (g *guarded) trouble() error {
	if g == nil || !g.isTold || len(g.preshared) > 0 {
		return nil
	}
	return warden.Errorf(warden.CodeWrongKey, "", "this guarded node has no tunnel, because it lacks the zone's charter or the zone key that the charter names; run `wardenctl swarm guard` on the node to see which one is missing")
}

// lag says why the host may still allow something that the charter forbids, or returns "". Managers
// can delay or break the setup of the host's network. The kernel then keeps the packet filter of an
// earlier charter.
func (rc *reconciler) lag() string {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	switch g := rc.guarded; {
	case g == nil:
	case rc.isStuck:
		return rc.status.trouble()
	case rc.made == nil || !rc.isOpen: // The node has no rules and no tunnels.
	case g.charter == nil:
		return "the network process has no charter"
	case g.viewed != g.charter:
		return "no manager has sent the network state"
	case rc.made.tunnel.IsBehind():
		return "a tunnel has an earlier zone key"
	case rc.made.rules.IsBehind():
		return "the node has not loaded the current packet filter"
	}
	return ""
}

// believed returns the state that the host's network follows. The caller holds rc.mu.
func (rc *reconciler) believed() *network.State {
	if rc.guarded != nil {
		return &rc.guarded.view.State
	}
	return &rc.state
}

// believe checks the changes in d against the charter, and applies the valid ones to the host.
func (rc *reconciler) believe(d network.Delta) error {
	g := rc.guarded
	switch {
	case g == nil:
		return rc.follow(d)
	case g.charter == nil || rc.state.Index == 0:
		return nil
	}
	g.viewed = g.charter
	return rc.follow(g.view.Update(g.charter, &rc.state, d))
}

// setCharter makes the host follow a new charter. An empty charter ends all tunnels, while ports
// and names keep following the previous charter. Failures on the host show in the report and in
// lag. Errors: CodeUnsupported if the process is not guarded, or the error of ctx.
func (rc *reconciler) setCharter(ctx context.Context, signed *api.PlaneCharter) error {
	charter := vetted.NewCharter(signed)
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if ctx.Err() != nil { // The daemon has given up, and may have delivered a newer charter since.
		return ctx.Err()
	}
	g := rc.guarded
	if g == nil {
		return warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "the network process was not started for a guarded node"), "restart the daemon")
	}
	g.isTold, g.preshared = true, signed.GetPresharedKey()
	if signed.GetZone() != "" {
		g.charter = charter
	}
	err := errors.Join(rc.enforce(), rc.believe(network.Delta{}))
	if rc.made != nil { // otherwise the report says why the process cannot work
		rc.report(err)
	}
	if err != nil {
		rc.call()
	}
	return nil
}

// enforce applies the parts of the charter that do not depend on the network state.
func (rc *reconciler) enforce() error {
	g := rc.guarded
	if g == nil || !g.isTold || rc.made == nil {
		return nil
	}
	err := rc.made.tunnel.Require(g.preshared)
	if g.charter == nil {
		return err
	}
	rc.made.names.Reserve(g.charter)
	ports := map[string][]*api.PortConfig{}
	for id, a := range rc.attached {
		// A task without an order loses its ports, and keeps its networks while the agent stops it.
		_, ports[id], _ = g.charter.Task(a.task)
	}
	return errors.Join(err, rc.made.rules.SetPorts(ports))
}

// vet is like vetted.Charter.Task. It returns the task unchanged if g is nil.
func (g *guarded) vet(task *api.Task) (*api.Task, []*api.PortConfig, error) {
	switch {
	case g == nil:
		return task, nil, nil
	case g.charter == nil:
		return nil, nil, warden.Errorf(warden.CodeUnavailable, "", "the network process does not have the zone's charter yet")
	}
	return g.charter.Task(task)
}
