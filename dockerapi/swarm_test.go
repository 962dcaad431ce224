package dockerapi

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/dockerspec"
	"warden/internal/sensitive"
)

// swarmUpdate returns the request that updates the cluster as the client reads it now.
func swarmUpdate(c *client, flags string) string {
	return "POST /swarm/update" + atVersion(ask[swarm.Swarm](c, "GET /swarm", nil).Version.Index) + flags
}

// An update sets the certificate lifetime and the heartbeat period, given permission and the
// current version. An unchanged, empty or refused spec writes nothing.
func TestSwarmUpdate(t *testing.T) {
	w := newWorld(t, operatorRecord("vic", "viewer:pci"))
	first := ask[swarm.Swarm](w.client, "GET /swarm", nil)
	update, index := swarmUpdate(w.client, ""), w.store.View().Index()
	ask[any](w.client, update, first.Spec)
	ask[any](w.client, update, "{}")
	w.fails(update, `{"Raft":{"ElectionTick":5},"CAConfig":{"NodeCertExpiry":7200000000000,"SigningCAKey":"k"}}`, 400,
		"Raft.ElectionTick: ", "CAConfig.SigningCAKey: ", "wardenctl swarm ca --rotate")
	if w.store.View().Index() != index {
		t.Errorf("a spec that was posted back, empty or refused has changed the state")
	}

	w.fails(update, `{"Dispatcher":{"HeartbeatPeriod":5000}}`, 400, "heartbeat period of 5µs is out of range")
	first.Spec.CAConfig.NodeCertExpiry, first.Spec.Dispatcher.HeartbeatPeriod = 48*time.Hour, 5*time.Second
	w.operator("vic").fails(update, first.Spec, 403, "vic may not")
	w.reader("task").fails("GET /swarm", nil, 403, "read-only")
	ask[any](w.client, update, first.Spec)
	if got := time.Duration(w.store.View().Cluster().LeafTtlNs); got != 48*time.Hour {
		t.Errorf("the lifetime of certificates = %s, want 48h", got)
	}
	if got := ask[swarm.Swarm](w.client, "GET /swarm", nil).Spec.Dispatcher.HeartbeatPeriod; got != 5*time.Second {
		t.Errorf("the period of the heartbeat = %s, want 5s", got)
	}
	w.fails(update, first.Spec, 500, "update out of sequence")
	w.fails("POST /swarm/update", first.Spec, 400, "invalid swarm version")
}

func TestJoinTokensAreShownOnlyToTheirMaker(t *testing.T) {
	w := newWorld(t, operatorRecord("ada", "admin"), operatorRecord("mia", "maintainer:pci"))
	ada, mia := w.operator("ada"), w.operator("mia")
	expect := func(who string, c *client, worker, manager bool) {
		t.Helper()
		got := ask[swarm.Swarm](c, "GET /swarm", nil).JoinTokens
		is := func(text string, token bool) bool {
			return token && strings.HasPrefix(text, "WDNTKN-") || !token && text == dockerspec.NoToken
		}
		if !is(got.Worker, worker) || !is(got.Manager, manager) {
			t.Errorf("the tokens of %s = %+v, want a token for workers: %t, for managers: %t", who, got, worker, manager)
		}
	}
	expect("ada", ada, false, false)

	mia.fails(swarmUpdate(mia, "&rotateWorkerToken=true&rotateManagerToken=true"), "{}", 403, "mia may not")
	expect("mia after a refusal", mia, false, false)
	ask[any](mia, swarmUpdate(mia, "&rotateWorkerToken=true&rotateManagerToken=false"), ask[swarm.Swarm](mia, "GET /swarm", nil).Spec)
	expect("mia", mia, true, false)
	expect("ada", ada, false, false)
	expect("the local user", w.client, false, false)
	if tokens := w.store.View().Tokens(); len(tokens) != 1 || tokens[0].Zone != "pci" || tokens[0].ExpiresNs == 0 {
		t.Errorf("the tokens = %v, want one for pci that expires", tokens)
	}

	ask[any](ada, swarmUpdate(ada, "&rotateWorkerToken=true&rotateManagerToken=true"), "{}")
	expect("ada", ada, true, true)
	expect("mia, whose token is revoked", mia, false, false)
}

func TestAMaintainerOfSeveralZonesNamesTheTokensZone(t *testing.T) {
	mia := newWorld(t, operatorRecord("mia", "maintainer:default,pci")).operator("mia")
	rotate := swarmUpdate(mia, "&rotateWorkerToken=true")
	mia.fails(rotate, "{}", 400, "DOCKER_CUSTOM_HEADERS=Warden-Zone=", "default, pci")
	ask[any](mia.with(zoneHeader, "pci"), rotate, "{}")
}

func TestUnlockKeyIsShownOnlyToItsCreator(t *testing.T) {
	w := newWorld(t, operatorRecord("ada", "admin"))
	ada := w.operator("ada")
	key := func(c *client) string { return ask[swarm.UnlockKeyResponse](c, "GET /swarm/unlockkey", nil).UnlockKey }
	expectKey := func(c *client) {
		t.Helper()
		got, err := autolock.ParseUnlockKey([]byte(key(c)))
		if want := w.store.View().Cluster().UnlockKeyId; err != nil || got.Recipient().KeyID() != want {
			t.Errorf("the key = %v, %v; want %s", got, err, want)
		}
	}
	w.fails(swarmUpdate(w.client, "&rotateManagerUnlockKey=true"), "{}", 400, "autolock is off")

	ask[any](w.client, swarmUpdate(w.client, ""), `{"EncryptionConfig":{"AutoLockManagers":true}}`)
	expectKey(w.client)
	ada.fails("GET /swarm/unlockkey", nil, 404, "unlock-key --rotate")

	// Ansible posts only what it changes, which must not turn the lock off.
	ask[any](ada, swarmUpdate(ada, "&rotateManagerUnlockKey=true"), "{}")
	expectKey(ada)
	w.fails("GET /swarm/unlockkey", nil, 404, "unlock-key --rotate")

	ask[any](ada, swarmUpdate(ada, ""), `{"EncryptionConfig":{"AutoLockManagers":false}}`)
	if got := key(ada); got != "" || w.store.View().Cluster().Autolock {
		t.Errorf("with autolock off, the key has %d bytes", len(got))
	}
}

// lostReply makes each update of the cluster, and reports a timeout.
type lostReply struct{ api.ControlClient }

func (c lostReply) UpdateCluster(ctx context.Context, r *api.UpdateClusterRequest, _ ...grpc.CallOption) (*api.ChangeReply, error) {
	c.ControlClient.UpdateCluster(ctx, r)
	return nil, api.Error(warden.Errorf(warden.CodeTimeout, "", "no answer"))
}

func TestUnlockKeySurvivesALostReply(t *testing.T) {
	w := newWorld(t)
	caller := OperatorCaller("uid:0", w.conn)
	caller.Control = lostReply{caller.Control}
	c := w.as(caller)
	c.fails(swarmUpdate(c, ""), `{"EncryptionConfig":{"AutoLockManagers":true}}`, 500, "run `docker swarm unlock-key` within a minute")
	if _, err := autolock.ParseUnlockKey([]byte(ask[swarm.UnlockKeyResponse](c, "GET /swarm/unlockkey", nil).UnlockKey)); err != nil {
		t.Error(err)
	}
}

func TestKeptSecretsAreErased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var k keptSecrets
		keep := func(caller string) sensitive.Bytes {
			text := sensitive.New([]byte("secret"))
			k.keep(caller, "name", "id", text)
			return text
		}
		replaced, oldest := keep("a"), keep("a")
		if replaced.Len() != 0 || oldest.Len() == 0 {
			t.Errorf("a new secret has not wiped the one with its name")
		}
		var last sensitive.Bytes
		for i := range keptMax {
			last = keep(strconv.Itoa(i))
		}
		if oldest.Len() != 0 || len(k.secrets) != keptMax {
			t.Errorf("%d secrets are kept, want %d without the oldest", len(k.secrets), keptMax)
		}
		time.Sleep(keptFor - 1)
		if _, text := k.show("0", "name"); text != "secret" {
			t.Errorf("within the minute, show = %q", text)
		}
		time.Sleep(time.Nanosecond)
		synctest.Wait()
		if _, text := k.show("0", "name"); text != "" || last.Len() != 0 || len(k.secrets) != 0 {
			t.Errorf("after the minute, show = %q, and %d secrets are kept", text, len(k.secrets))
		}
	})
}

func TestOnlyLocalUsersActOnTheNode(t *testing.T) {
	w := newWorld(t, operatorRecord("ada", "admin"))
	for _, verb := range []string{"init", "join", "leave", "unlock"} {
		w.operator("ada").fails("POST /swarm/"+verb, "{}", 403, "node's own socket", "--docker-socket")
		w.reader("task").fails("POST /swarm/"+verb, "{}", 403, "read-only")
	}
}
