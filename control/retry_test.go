package control_test

import (
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func TestWhoMayRetryTasks(t *testing.T) {
	for grant, want := range map[string]warden.Code{"deployer:a": "", "viewer:a": warden.CodeDenied, "deployer:b": warden.CodeNotFound} {
		amongTenants(t, grant, func(t *testing.T, w tenancy) {
			retry := &api.UpdateServiceRequest{Reference: "a-web", RetryTasks: true}
			web := func() *api.Service { return w.store.View().ServiceByName("a-web") }
			if w.must(t, root, "UpdateService", retry); web().RetriedNs != 0 {
				t.Error("a retry has changed a service without a failing task")
			}
			failing := storetest.Task(web(), 9)
			failing.Restarts, failing.Spec.Secrets, failing.Spec.Configs = 3, nil, nil
			storetest.Propose(t, w.store, store.Put(failing, 0))
			_, err := w.ask(t.Context(), w.alice, "UpdateService", retry)
			wantError(t, "a retry as "+grant, err, want)
			if got := web().RetriedNs != 0; got != (want == "") {
				t.Errorf("after a retry as %s, the service has a time: %t", grant, got)
			}
			retry.Spec = web().Spec
			_, err = w.ask(t.Context(), root, "UpdateService", retry)
			wantError(t, "a retry with a spec", err, warden.CodeInvalid, "takes no spec")
		})
	}
}
