package control_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
)

// No leader's loop runs here, so the ended grant stays in the record.
func TestAnEndedGrantShowsNothing(t *testing.T) {
	amongTenants(t, "viewer:b", func(t *testing.T, w tenancy) {
		give := func(grant string, period time.Duration) *api.ChangeReply {
			t.Helper()
			request := &api.UpdateOperatorRequest{Reference: "alice", Add: typedGrants(grant), ForNs: int64(period)}
			return w.must(t, root, "UpdateOperator", request)[0].(*api.ChangeReply)
		}
		sees := func() error {
			_, err := w.ask(t.Context(), w.alice, "List", &api.ListRequest{Kind: api.Kind_KIND_SERVICE, References: []string{"a-web"}})
			return err
		}
		give("viewer:a", time.Hour)
		if reply := give("viewer:a,b", time.Minute); len(reply.Warnings) != 1 || !strings.Contains(reply.Warnings[0], "--grant-rm viewer:b") {
			t.Errorf("the warnings about a grant that lasts already = %q", reply.Warnings)
		}
		if err := sees(); err != nil {
			t.Errorf("List before the end = %v", err)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		wantError(t, "List after the end", sees(), warden.CodeNotFound, "a-web")
		_, err := w.ask(t.Context(), root, "UpdateOperator", &api.UpdateOperatorRequest{Reference: "alice", Grants: typedGrants("admin"), ForNs: 1e10})
		wantError(t, "replacing all grants for a while", err, warden.CodeInvalid, "--grant-add")
		give("viewer:a", 0)
		if got := api.GrantsText(w.store.View().OperatorByName("alice").Grants); got != "viewer:a,b" {
			t.Errorf("the grants after one without an end = %s, want viewer:a,b", got)
		}
	})
}

// No command follows the end of the grant, so the time of the state stays before that end. A
// deployer may not use the secret legacy, which names no zone.
func TestAnEndedGrantAllowsNothing(t *testing.T) {
	amongTenants(t, "deployer:a", func(t *testing.T, w tenancy) {
		spec := tenant{}.spec("new", "a")
		spec.Task.Secrets = []*api.SecretReference{{SecretName: "legacy"}}
		explain := &api.ExplainPlacementRequest{Spec: spec}
		give := &api.UpdateOperatorRequest{Reference: "alice", Add: typedGrants("admin"), ForNs: int64(time.Second)}
		w.must(t, root, "UpdateOperator", give)
		w.must(t, w.alice, "ExplainPlacement", explain)
		time.Sleep(time.Second)
		_, err := w.ask(t.Context(), w.alice, "ExplainPlacement", explain)
		wantError(t, "ExplainPlacement after the end", err, warden.CodeDenied, "names no zone")
	})
}

func TestADrainerLearnsThatARemovedHostMayHaveAToken(t *testing.T) {
	for grant, want := range map[string]bool{"drainer:a": true, "maintainer:a": false} {
		amongTenants(t, grant, func(t *testing.T, w tenancy) {
			reply := w.must(t, w.alice, "RemoveNode", &api.RemoveNodeRequest{Reference: "twin", Force: true})[0].(*api.RemoveNodeReply)
			if strings.Contains(strings.Join(reply.Warnings, "\n"), "your roles show no tokens") != want {
				t.Errorf("RemoveNode() as %s warns %q, want a warning about hidden tokens: %t", grant, reply.Warnings, want)
			}
		})
	}
}
