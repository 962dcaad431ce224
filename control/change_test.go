package control_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store/storetest"
)

// A leader that loses its majority right after a write does not answer from its own view: another
// leader may have removed the secret.
func TestNoRefusalWithoutAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		secret := &api.CreateSecretRequest{Name: "s", Data: []byte("value")}
		do[*api.ChangeReply](t, w.Server, "CreateSecret", secret)
		_, err := call(t.Context(), w.Server, "CreateSecret", secret)
		wantError(t, "CreateSecret again", err, warden.CodeExists)

		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
		defer cancel()
		go w.store.AddVoter(ctx, warden.NewID()) // which never answers
		synctest.Wait()
		_, err = call(ctx, w.Server, "CreateSecret", secret)
		wantError(t, "CreateSecret without a majority", err, warden.CodeTimeout)
	})
}

// A refusal by the store names the object as the caller did. A repeated request gets the stored
// refusal, which has the same code and reason, but names the object by its ID.
func TestRefusalNamesTheObject(t *testing.T) {
	w := newWorld(t, storetest.Service("web", "pci"))
	id, err := w.store.View().Resolve(api.Kind_KIND_ZONE, "pci")
	if err != nil {
		t.Fatal(err)
	}
	ctx := withRequest(t.Context(), "again")
	for _, name := range []string{"pci", id} {
		_, err := call(ctx, w.Server, "RemoveZone", &api.ReferenceRequest{Reference: "pci"})
		wantError(t, "RemoveZone", err, warden.CodeInUse, "removing zone "+name+": ", "in use by 1 object: service web", "move or remove")
	}
}
