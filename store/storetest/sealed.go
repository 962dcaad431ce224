package storetest

import (
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/identity"
	"warden/internal/sensitive"
	"warden/secrets"
	"warden/store"
)

// Sealed returns a secret with one version, whose value is sealed with the cluster's keys.
func Sealed(t testing.TB, c *api.Cluster, name, value string) (*api.Secret, *api.SecretVersion) {
	t.Helper()
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		t.Fatal(err)
	}
	s := &api.Secret{Id: warden.NewID(), Name: name, CurrentVersion: 1}
	v := &api.SecretVersion{Id: store.SecretVersionID(s.Id, 1), SecretId: s.Id, Version: 1, SizeBytes: uint64(len(value)), KeysetGeneration: c.KeysetGeneration}
	if v.Ciphertext, v.WrappedKey, err = secrets.SealVersion(ks, c.Id, s.Id, 1, []byte(value)); err != nil {
		t.Fatal(err)
	}
	return s, v
}

// Reveals fails the test unless open returns want for the secret version v.
func Reveals(t testing.TB, open func(secretID string, version uint64) (sensitive.Bytes, error), v *api.SecretVersion, want string) {
	t.Helper()
	b, err := open(v.SecretId, v.Version)
	if err != nil {
		t.Fatal(err)
	}
	b.Use(func(got []byte) error {
		if string(got) != want {
			t.Errorf("the secret opens to %q, want %q", got, want)
		}
		return nil
	})
}

// WithWorkloadCA gives a cluster record a new keyset and a real workload CA, and returns it.
func WithWorkloadCA(t testing.TB, c *api.Cluster) *api.Cluster {
	t.Helper()
	ks, err := secrets.NewKeyset()
	if err == nil {
		c.Keyset, err = ks.Bytes()
	}
	if err == nil {
		err = identity.Create(c, 1, time.Now())
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Steal gives the current version of the secret to a new worker, and removes that worker as
// compromised. It makes no fingerprint.
func Steal(t testing.TB, s *store.Store, secret *api.Secret) {
	t.Helper()
	token := Token(api.Role_ROLE_WORKER)
	thief := Node("thief", token)
	Propose(t, s, store.Put(token, 0))
	Propose(t, s, Join(thief)...)
	ref := Reference(secret)
	ref.Version = secret.CurrentVersion
	service := Service("robbed", warden.DefaultZone, ref)
	task := Placed(Task(service, 1), thief.Id)
	Propose(t, s, store.Put(service, 0), store.Put(task, 0))
	Propose(t, s, Report(task, api.TaskState_TASK_SHUTDOWN))
	tombstone := &api.Tombstone{Id: thief.Id, Hostname: thief.Hostname, Role: thief.Role, Zone: thief.Zone, Compromised: true}
	Propose(t, s, store.Put(tombstone, 0), store.Delete(s.View().Node(thief.Id)), store.Delete(s.View().Service(service.Id)))
}
