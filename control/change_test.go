package control_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
)

// A leader that loses its majority right after a write does not answer from its own view: another leader may have removed the secret.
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
