package control_test

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/control"
	"warden/store"
	"warden/store/storetest"
)

// The tasks' records are brought up to date while the nodes still get nothing, and only by the call
// that ends the hold.
func TestResume(t *testing.T) {
	c, self, secret := storetest.Cluster(warden.NewID()), storetest.Manager(warden.NewID()), storetest.Secret("password")
	c.Restore = &api.Restore{Held: true, Outdated: []*api.OutdatedFile{{Id: secret.Id, Version: secret.CurrentVersion}}}
	idle := worker("idle")
	idle.Restored = true
	st := storetest.Open(t, c.Id, self.Id, store.Wrap(c), store.Wrap(self), store.Wrap(secret), store.Wrap(idle))
	var held []bool
	s := control.New(control.Config{
		NodeID: self.Id, ClusterID: c.Id, Store: st, Logger: slog.New(slog.DiscardHandler),
		Cluster:   &fake{liveness: map[string]api.Liveness{self.Id: api.Liveness_LIVENESS_READY}},
		Reconcile: func(context.Context) error { held = append(held, st.View().Held()); return nil },
	})
	if plan := do[*api.ResumeReply](t, s, "Resume", &api.ResumeRequest{DryRun: true}); !strings.HasSuffix(strings.Join(plan.Warnings, ""), "secret rotate`: password") {
		t.Errorf("the dry run warns of %q, want the outdated secret", plan.Warnings)
	}
	_, err := call(t.Context(), s, "Resume", &api.ResumeRequest{})
	wantError(t, "Resume without a node that may have newer tasks", err, warden.CodeInUse, "idle")
	if reply := do[*api.RemoveNodeReply](t, s, "RemoveNode", &api.RemoveNodeRequest{Reference: "idle", Force: true}); !strings.Contains(strings.Join(reply.Todo, ""), "packets") {
		t.Errorf("a removal during the hold leaves %q to do, want the warning about packets", reply.Todo)
	}
	for _, want := range []bool{true, false} {
		if reply := do[*api.ResumeReply](t, s, "Resume", &api.ResumeRequest{}); reply.Held != want || st.View().Held() {
			t.Errorf("Resume() = %v, want held = %v before and not after it", reply, want)
		}
	}
	if !slices.Equal(held, []bool{true}) {
		t.Errorf("at the calls of Reconcile, held = %v; want one call during the hold", held)
	}
}
