package dispatcher

import (
	"context"
	"slices"
	"time"

	"warden"
	"warden/api"
)

const (
	// The leader usually needs a fraction of a second to notice that a node is back.
	routesPatience = 3 * time.Second
	routesPoll     = 50 * time.Millisecond
)

// awaitRoutes waits until no task of a returning node is bypassed. The node would otherwise learn
// that its own tasks take no connections, and would refuse calls to their host ports.
func (s *session) awaitRoutes(ctx context.Context) {
	bypassed := func(t *api.Task) bool { return t.Absent() && t.GetBypassed() }
	for end := time.Now().Add(routesPatience); slices.ContainsFunc(s.d.cfg.Store.View().TasksByNode(s.peer.NodeID), bypassed); {
		if time.Now().After(end) || !warden.Sleep(ctx, routesPoll) {
			return
		}
	}
}
