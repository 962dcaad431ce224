package control_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"slices"
	"testing"
	"time"

	"warden/api"
	"warden/control"
	"warden/store"
	"warden/store/storetest"
)

// certificateBy returns a certificate in PEM. Its signature is not valid.
func certificateBy(t *testing.T, subject, issuer string, end time.Time) []byte {
	public, key, _ := ed25519.GenerateKey(nil)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{Subject: pkix.Name{CommonName: subject}, NotAfter: end},
		&x509.Certificate{Subject: pkix.Name{CommonName: issuer}}, public, key)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func TestACertificateExpiresWithItsChain(t *testing.T) {
	w := newRenewing(t)
	past := time.Now().Add(-time.Hour).Truncate(time.Second)
	future := past.AddDate(1, 0, 0)
	leaf, valid, expired := certificateBy(t, "leaf", "ca", future), certificateBy(t, "ca", "root", future), certificateBy(t, "ca", "root", past)
	for name, c := range map[string]struct {
		value []byte
		want  time.Time
	}{
		"intermediate": {slices.Concat(leaf, expired), past},
		"unsorted":     {slices.Concat(leaf, certificateBy(t, "root", "root", past), valid), past},
		"reissued":     {slices.Concat(leaf, expired, valid), future},
		"unrelated":    {slices.Concat(leaf, certificateBy(t, "other", "other", past)), future},
		"circle":       {slices.Concat(leaf, valid, certificateBy(t, "root", "ca", future)), future},
	} {
		w.must("dana", "CreateSecret", &api.CreateSecretRequest{Name: name, Data: c.value})
		v := w.store.View()
		if got := time.Unix(0, v.SecretVersion(v.SecretByName(name).Id, 1).NotAfterNs); !got.Equal(c.want) {
			t.Errorf("secret %s expires at %v, want %v", name, got, c.want)
		}
	}
}

func TestTheStatusNamesAnOldCertificateThatIsInUse(t *testing.T) {
	w := newRenewing(t)
	past := time.Now().Add(-time.Hour).Truncate(time.Second)
	w.must("dana", "CreateSecret", &api.CreateSecretRequest{Name: "tls", Data: certificateBy(t, "leaf", "ca", past)})
	w.must("dana", "RotateSecret", &api.RotateSecretRequest{Reference: "tls", Data: certificateBy(t, "leaf", "ca", past.AddDate(1, 0, 0))})
	spec := &api.ServiceSpec{Name: "app", Replicas: 1, Update: &api.UpdatePolicy{Order: api.UpdateOrder_UPDATE_ORDER_START_FIRST},
		Task: &api.TaskSpec{Image: "host", Command: []string{"true"}, Zone: "pci", Secrets: []*api.SecretReference{{SecretName: "tls", Version: 1}}}}
	w.create(spec)
	storetest.Propose(t, w.store, storetest.Report(w.placed("app"), api.TaskState_TASK_RUNNING))
	w.wantStatus("secret tls@1, pinned by app: its certificate expired")
	if got := control.ClusterFacts(w.store.View(), time.Now()).SecretNotAfterNs; got != past.UnixNano() {
		t.Errorf("the facts have the expiry %d, want %d", got, past.UnixNano())
	}

	// The new task never starts, so the old one stays.
	spec.Task.Secrets[0].Version = 0
	w.must("dana", "UpdateService", &api.UpdateServiceRequest{Reference: "app", Version: 1, Spec: spec})
	w.wantStatus("secret tls@1, which tasks of app still have: its certificate expired")

	w.must("dana", "RemoveService", &api.ReferenceRequest{Reference: "app"})
	w.until("no certificate is in use", func(v *store.View) bool { return control.ClusterFacts(v, time.Now()).SecretNotAfterNs == 0 })
}

// Release 0.4 stored only the expiry of the leaf.
func TestTheChainOfAnOlderVersionCounts(t *testing.T) {
	w := newRenewing(t)
	past, future := time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0)
	chain := slices.Concat(certificateBy(t, "leaf", "ca", future), certificateBy(t, "ca", "root", past))
	secret, version := storetest.Sealed(t, w.store.View().Cluster(), "tls", string(chain))
	version.NotAfterNs = future.UnixNano()
	storetest.Propose(t, w.store, store.Put(secret, 0), store.Put(version, 0), store.Put(storetest.Service("app", "pci", storetest.Reference(secret)), 0))
	w.wantStatus("secret tls: its certificate expired")
}
