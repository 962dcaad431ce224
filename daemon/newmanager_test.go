package daemon

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"

	"warden/api"
)

// TestPromotedNodeWaitsForItsPort promotes a node whose port a program of the host has.
func TestPromotedNodeWaitsForItsPort(t *testing.T) {
	t.Parallel()
	m, w := founded(t), newPlace(t)
	w.cfg.Hostname = "w"
	w.start()
	id := w.join(m, api.Role_ROLE_WORKER).NodeId
	program := must[net.Listener](t)(net.Listen("tcp", w.cfg.Listen))
	defer program.Close()
	await(t, "the worker has described itself", func() bool { n, _ := m.node(id); return n.GetDescription() != nil })
	become := func(role api.Role) {
		t.Helper()
		// A promotion would wait for the manager's vote, so the test does not wait for the reply.
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go m.ctl.UpdateNode(ctx, &api.UpdateNodeRequest{Reference: id, Role: role}) // ends with ctx
		await(t, "the node has the role "+role.String(), func() bool { return w.info().Role == role })
	}
	waits := func() bool {
		return slices.ContainsFunc(w.info().Troubles, func(trouble *api.ErrorDetail) bool {
			return strings.Contains(trouble.GetText(), "cannot start as a manager: opening the port "+w.cfg.Listen)
		})
	}

	become(api.Role_ROLE_MANAGER)
	await(t, "the node names the port", waits)
	w.end()
	w.start()
	await(t, "the node names the port after a restart", waits)
	if become(api.Role_ROLE_WORKER); waits() {
		t.Error("the demoted node still names the port")
	}

	await(t, "the demotion is complete", func() bool { n, _ := m.node(id); return n.Role == api.Role_ROLE_WORKER })
	become(api.Role_ROLE_MANAGER)
	await(t, "the node names the port again", waits)
	program.Close()
	await(t, "the manager votes", func() bool { _, state := m.node(id); return state.GetRaft() == "voter" && !waits() })
}
