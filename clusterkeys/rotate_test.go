package clusterkeys

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/internal/keys/sealedkeys"
	"warden/secrets"
	"warden/store"
	"warden/store/storetest"
)

func must[T any](t testing.TB) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// cluster is one manager's state with real keys.
type cluster struct {
	t     *testing.T
	id    string
	store *store.Store
	keys  *Keys
}

func newCluster(t *testing.T, managers ...*api.Node) *cluster {
	t.Helper()
	c := &cluster{t: t, id: warden.NewID()}
	record, _, err := NewRecord(c.id, Maker{Now: time.Now(), LeafTTL: warden.LeafTTLDefault})
	if err != nil {
		t.Fatal(err)
	}
	record.Meta = &api.Meta{Version: 1, CreatedNs: time.Now().UnixNano()}
	objects := []*api.Object{store.Wrap(record), store.Wrap(storetest.Zone(warden.DefaultZone))}
	for _, n := range managers {
		objects = append(objects, store.Wrap(n))
	}
	c.store = storetest.New(t, objects...)
	c.keys = New(Config{NodeID: "m", Store: c.store, Expel: func(context.Context) error { return nil }, Logger: slog.New(slog.DiscardHandler)})
	return c
}

func (c *cluster) addSecret(name, value string) *api.SecretVersion {
	c.t.Helper()
	s, v := storetest.Sealed(c.t, c.store.View().Cluster(), name, value)
	storetest.Propose(c.t, c.store, store.Put(s, 0), store.Put(v, 0))
	return v
}

// A rotation that was left half done is finished by the next leader; new secrets may come at any
// moment.
func TestKeysetRotationResumes(t *testing.T) {
	c := newCluster(t)
	first := c.addSecret("a", "one")
	actor := &api.Actor{Kind: "system", Name: "test"}
	// The first step alone: the keyset has two keys, the secret is under the old one.
	half := api.Clone(c.store.View().Cluster())
	ks := must[*secrets.Keyset](t)(secrets.ParseKeyset(half.Keyset))
	half.Keyset = must[[]byte](t)(must[*secrets.Keyset](t)(ks.Rotate()).Bytes())
	half.KeysetGeneration++
	storetest.Propose(t, c.store, store.Put(half, half.Meta.Version))
	if one, err := hasOneKey(half); one || err != nil {
		t.Fatalf("hasOneKey = %t, %v", one, err)
	}
	second := c.addSecret("b", "two")
	c.keys.Resume(t.Context())
	now := c.store.View().Cluster()
	if one, _ := hasOneKey(now); !one {
		t.Error("older keys are left")
	}
	storetest.Reveals(t, c.keys.OpenSecret, first, "one")
	storetest.Reveals(t, c.keys.OpenSecret, second, "two")
	before := now.Meta.Version
	c.keys.Resume(t.Context())
	if v := c.store.View().Cluster().Meta.Version; v != before {
		t.Error("resumed what was done")
	}
	if _, err := c.keys.rotateKeyset(t.Context(), actor); err != nil {
		t.Fatal(err)
	}
	storetest.Reveals(t, c.keys.OpenSecret, first, "one")
	storetest.Reveals(t, c.keys.OpenSecret, second, "two")
	if _, err := ks.Open(c.store.View().Cluster().SealedIssuingKey, c.id, sealedkeys.PurposeIssuing); err == nil {
		t.Error("the first keyset still opens the issuing key")
	}
}

// A leader that dies between the eviction of a manager and the rotation of its keys leaves the
// rotation to the next one.
func TestRotationIsDueAfterAnEviction(t *testing.T) {
	gone := storetest.Manager(warden.NewID())
	c := newCluster(t, storetest.Manager(warden.NewID()), gone)
	secret := c.addSecret("a", "one")
	before := c.store.View().Cluster()
	storetest.Propose(t, c.store, store.Put(&api.Tombstone{Id: gone.Id, Hostname: gone.Hostname, Role: gone.Role, Zone: gone.Zone}, 0), store.Delete(c.store.View().Node(gone.Id)))
	c.keys.Resume(t.Context())
	after := c.store.View().Cluster()
	if after.RotatedIndex < c.store.View().ManagerEvicted() || after.IssuingGeneration != before.IssuingGeneration+1 || after.KeysetGeneration != before.KeysetGeneration+1 {
		t.Errorf("generations %d and %d after the eviction was followed up, %d and %d before", after.IssuingGeneration, after.KeysetGeneration,
			before.IssuingGeneration, before.KeysetGeneration)
	}
	storetest.Reveals(t, c.keys.OpenSecret, secret, "one")
	c.keys.Resume(t.Context())
	if again := c.store.View().Cluster(); again.Meta.Version != after.Meta.Version {
		t.Error("rotated again what was rotated")
	}
}

// A plain rotation of the issuing CA leaves room for evictions, and old DEKs are asked to be
// replaced.
func TestRotationsHaveTheirBounds(t *testing.T) {
	c := newCluster(t)
	record := api.Clone(c.store.View().Cluster())
	if err := c.keys.NextIssuing(t.Context(), record); err != nil || record.IssuingGeneration != 2 || len(record.DistrustedIssuers) != 32 {
		t.Fatalf("NextIssuing = %v, generation %d", err, record.IssuingGeneration)
	}
	record.DistrustedIssuers = make([]byte, 32*issuersMax)
	if err := c.keys.NextIssuing(t.Context(), record); warden.CodeOf(err) != warden.CodeTooLarge || record.IssuingGeneration != 2 {
		t.Errorf("NextIssuing of a full list = %v", err)
	}
	record.SealedRootKey, record.DistrustedIssuers = nil, nil
	if err := c.keys.NextIssuing(t.Context(), record); warden.CodeOf(err) != warden.CodeUnsupported {
		t.Errorf("NextIssuing without the root key = %v", err)
	}
	now := time.Now()
	for _, at := range []struct {
		now  time.Time
		want uint64
	}{{now, 1}, {now.Add(dekAge - time.Hour), 1}, {now.Add(dekAge + time.Hour), 2}} {
		if err := c.keys.AgeDEKs(t.Context(), at.now); err != nil {
			t.Fatal(err)
		}
		if got := c.store.View().Cluster().DekGeneration; got != at.want {
			t.Errorf("after %s: generation %d, want %d", at.now.Sub(now), got, at.want)
		}
	}
}
