package dockerapi

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"warden/api"
	"warden/internal/keys/fingerprint/upkeep"
	"warden/store"
	"warden/store/storetest"
)

// `docker stack deploy` posts each secret, and then each service.
func TestTheWarningsAboutASecretComeWithTheNextService(t *testing.T) {
	w := newWorld(t, operatorRecord("ada", "admin"))
	spec := swarm.SecretSpec{Annotations: swarm.Annotations{Name: "pw", Labels: map[string]string{api.StackLabel: "shop"}}, Data: []byte("old")}
	id := ask[swarm.SecretCreateResponse](w.client, "POST /secrets/create", spec).ID
	const web = `{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"web:1"}}}`
	ask[any](w.client, "POST /services/create", web)
	updateWeb := func(c *client) string {
		version := w.store.View().ServiceByName("web").Meta.Version
		return strings.Join(ask[swarm.ServiceUpdateResponse](c, "POST /services/web/update"+atVersion(version), web).Warnings, "\n")
	}
	rotateAndDeploy := func(want string, wantVersion uint64) {
		t.Helper()
		if _, err := api.NewControlClient(w.conn).RotateSecret(t.Context(), &api.RotateSecretRequest{Reference: id, Data: []byte("new")}); err != nil {
			t.Fatal(err)
		}
		ask[any](w.client, "POST /secrets/pw/update"+atVersion(w.store.View().Secret(id).Meta.Version), spec)
		if got := w.store.View().Secret(id).CurrentVersion; got != wantVersion {
			t.Errorf("the secret has version %d, want %d", got, wantVersion)
		}
		if got := updateWeb(w.operator("ada")); strings.Contains(got, want) {
			t.Errorf("another caller got the warnings %q", got)
		}
		if got := updateWeb(w.client); !strings.Contains(got, want) {
			t.Errorf("the warnings = %q, want %q", got, want)
		}
		if got := updateWeb(w.client); strings.Contains(got, want) {
			t.Errorf("the next service got the warnings %q again", got)
		}
	}
	rotateAndDeploy("undoes a manual rotation: the value in the file of secret pw replaces version 2", 3)

	storetest.Steal(t, w.store, w.store.View().Secret(id))
	if err := upkeep.Run(t.Context(), w.store, store.System("test", "")); err != nil {
		t.Fatal(err)
	}
	rotateAndDeploy("secret pw keeps version 4, because the file of secret pw has a value that a compromised node had", 4)
}
