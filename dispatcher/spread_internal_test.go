package dispatcher

import (
	"testing"
	"time"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A new secret costs the same in a cluster of any size: no node has it yet. A rotated one may
// concern any node.
func TestOnlyAChangedSecretWakesSessions(t *testing.T) {
	state, secret := storetest.New(t), storetest.Secret("password")
	wakes := func(ops ...*api.Operation) bool {
		storetest.Propose(t, state, ops...)
		busy := &session{pusher: &pusher{}, seen: time.Now(), feeding: true, pushing: true}
		d := &Dispatcher{cfg: Config{Store: state}, sessions: map[string]*session{"node": busy}}
		d.spread(store.Changes{Keys: []store.Key{{Kind: api.Kind_KIND_SECRET, ID: secret.Id}}})
		return busy.again
	}
	if wakes(store.Put(secret, 0), store.Put(storetest.SecretVersion(secret, 1), 0)) {
		t.Error("a new secret woke a session")
	}
	next := api.Clone(state.View().Secret(secret.Id))
	next.CurrentVersion = 2
	if !wakes(store.Put(next, next.Meta.Version), store.Put(storetest.SecretVersion(next, 2), 0)) {
		t.Error("a rotated secret woke no session")
	}
}
