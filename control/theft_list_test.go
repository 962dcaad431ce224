package control_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"math/big"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// This file tests the list of what a thief can still use.

func (w robbed) wantStolen(when string, want ...string) {
	w.t.Helper()
	wantText(w.t, when, do[*api.StatusReply](w.t, w.Server, "Status", &api.StatusRequest{}).Stolen, want...)
}

func (w robbed) succeeds(method string, request proto.Message) {
	w.t.Helper()
	if _, err := call(w.t.Context(), w.Server, method, request); err != nil {
		w.t.Fatalf("%s(%v) = %v", method, request, err)
	}
}

func revokedSecret(name string) *api.RotateSecretRequest {
	return &api.RotateSecretRequest{Reference: name, Revoked: api.Kind_KIND_SECRET}
}

func secondManager() *api.Node {
	m2 := storetest.Manager(warden.NewID())
	m2.Hostname = "m2"
	return m2
}

// selfSigned returns a certificate in DER with a new key, and with the serial C0FFEE.
func selfSigned(t *testing.T) []byte {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{SerialNumber: big.NewInt(0xC0FFEE), NotAfter: time.Date(2100, 1, 2, 12, 0, 0, 0, time.UTC)}
	der, err := x509.CreateCertificate(nil, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

func selfSignedPEM(t *testing.T) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: selfSigned(t)})
}

func TestAStolenValueStaysListedUntilItIsRevoked(t *testing.T) {
	for _, host := range []string{"box", "m2"} {
		w := newRobbed(t, secondManager())
		w.remove(host, true)
		_, err := call(t.Context(), w.Server, "RotateSecret", revokedSecret("db"))
		wantError(t, "confirming the current value", err, warden.CodeInUse, "still the current one")

		reply := do[*api.RotateSecretReply](t, w.Server, "RotateSecret", &api.RotateSecretRequest{Reference: "db", Data: []byte("new")})
		wantText(t, "the warnings of the rotation", reply.Warnings, "`wardenctl secret revoked db`")
		w.wantStolen("after the rotation", "an old value of secret db, stolen from "+host+": revoke the stolen value at its issuer")
		w.succeeds("RotateSecret", revokedSecret("db"))
		w.wantStolen("after the confirmation", "!secret db", "any other credential that was on "+host)
		wantText(t, "a second confirmation", do[*api.RotateSecretReply](t, w.Server, "RotateSecret", revokedSecret("db")).Warnings, "not on the list")

		w.succeeds("RotateSecret", &api.RotateSecretRequest{Reference: host, Revoked: api.Kind_KIND_TOMBSTONE})
		w.wantStolen("in the end", "!any other credential")
		if got := w.store.View().Tombstones()[0].Meta.Version; got != 1 {
			t.Errorf("the tombstone has version %d, want 1: a new version would rotate the keys again", got)
		}
	}
}

func TestAStolenCertificateOutlivesItsSecret(t *testing.T) {
	w := newRobbed(t, secondManager())
	w.succeeds("CreateSecret", &api.CreateSecretRequest{Name: "tls", Data: selfSignedPEM(t)})
	w.succeeds("RotateSecret", &api.RotateSecretRequest{Reference: "tls", Data: []byte("no certificate")})
	w.remove("m2", true)
	w.succeeds("RemoveSecret", &api.ReferenceRequest{Reference: "tls"})
	w.wantStolen("after the removal", "the removed secret tls, stolen from m2 (valid certificates: serial C0FFEE until 2100-01-02")
	w.succeeds("RotateSecret", revokedSecret("tls"))
	w.wantStolen("after the confirmation", "!secret tls")
	wantText(t, "the marked exposures", fmt.Sprint(w.store.View().Stolen()), `!"tls"`)
}

// A database can have stored a generated value, unless the secret has a period.
func TestARotationEndsOnlyAValueWithAPeriod(t *testing.T) {
	w := newRobbed(t)
	for name, period := range map[string]time.Duration{"session": time.Hour, "admin": 0} {
		w.succeeds("CreateSecret", &api.CreateSecretRequest{Name: name, Generate: &api.SecretRecipe{}, RotateEveryNs: int64(period)})
		user := storetest.Service(name, "default", storetest.Reference(w.store.View().SecretByName(name)))
		storetest.Propose(t, w.store, store.Put(user, 0), store.Put(storetest.Placed(storetest.Task(user, 1), w.box.Id), 0))
	}
	w.remove("box", true)
	w.wantStolen("after the theft", "rotate --generate session`", "rotate --generate admin`")
	for _, name := range []string{"session", "admin"} {
		w.succeeds("RotateSecret", &api.RotateSecretRequest{Reference: name, Generate: &api.SecretRecipe{}})
	}
	w.wantStolen("after the rotations", "!session", "secret admin, stolen from box: make sure that no database")
}

func TestAKeyNeverBecomesRandom(t *testing.T) {
	w, text := newRobbed(t), string(selfSignedPEM(t))
	for name, value := range map[string]string{
		"pem": text, "windows": "\ufeffOur key\r\n" + strings.ReplaceAll(text, "\n", "\r\n"),
		"utf16":  "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00",
		"json":   fmt.Sprintf(`{"private_key": %q}`, text),
		"base64": base64.StdEncoding.EncodeToString([]byte(text)), "der": string(selfSigned(t)),
		"jks": "\xfe\xed\xfe\xed\x00\x00\x00\x02", "pkcs12": "\x30\x05\x02\x01\x03\x30\x00",
	} {
		w.succeeds("CreateSecret", &api.CreateSecretRequest{Name: name, Data: []byte(value)})
		for _, random := range []*api.RotateSecretRequest{
			{Reference: name, Generate: &api.SecretRecipe{}},
			{Reference: name, Data: base64.RawURLEncoding.AppendEncode(nil, make([]byte, 32))},
		} {
			_, err := call(t.Context(), w.Server, "RotateSecret", random)
			wantError(t, name, err, warden.CodeDenied, "could not read a random value")
		}
		w.succeeds("RotateSecret", &api.RotateSecretRequest{Reference: name, Data: []byte("0 is a password")})
		w.succeeds("RotateSecret", &api.RotateSecretRequest{Reference: name, Generate: &api.SecretRecipe{}})
	}
}

func TestStatusNamesTheStolenSecretsThatItHasNoRoomFor(t *testing.T) {
	w := newRobbed(t, secondManager())
	for i := range 22 {
		w.succeeds("CreateSecret", &api.CreateSecretRequest{Name: fmt.Sprintf("key%02d", i), Data: []byte("value")})
	}
	w.remove("m2", true)
	w.wantStolen("with 23 secrets", "secret key18, stolen", "these secrets: key19, key20, key21")
}

func TestTheUpgradeListsEarlierThefts(t *testing.T) {
	w := robbed{world: newWorldOf(t, warden.StolenValuesVersion-1, secondManager()), t: t}
	w.succeeds("CreateSecret", &api.CreateSecretRequest{Name: "tls", Data: selfSignedPEM(t)})
	w.remove("m2", true)
	w.wantStolen("before the upgrade", "secret tls, stolen from m2")
	w.succeeds("RotateSecret", &api.RotateSecretRequest{Reference: "tls", Data: []byte("new")})
	if v := w.store.View(); len(v.Exposures()) > 0 || v.Tombstones()[0].Theft != nil {
		t.Error("the state has records of the theft that an older manager would lack")
	}

	c := api.Clone(w.store.View().Cluster())
	c.ApplyVersion = warden.ApplyVersion
	storetest.Propose(t, w.store, store.Put(c, c.Meta.Version))
	w.wantStolen("after the upgrade", "an old value of secret tls, stolen from m2 (valid certificates: serial C0FFEE", "that was on m2")
}

func TestWhoMayConfirmARevocation(t *testing.T) {
	w := newStaffed(t)
	w.must("dana", "CreateSecret", &api.CreateSecretRequest{Name: "key", Data: []byte("old")})
	v := w.store.View()
	node, user := v.Task(w.tasks["pci-web"]).NodeId, storetest.Service("user", "pci", storetest.Reference(v.SecretByName("key")))
	storetest.Propose(t, w.store, store.Put(user, 0), store.Put(storetest.Placed(storetest.Task(user, 1), node), 0))
	w.must("mia", "RemoveNode", &api.RemoveNodeRequest{Reference: node, Compromised: true})
	w.must("dana", "RotateSecret", &api.RotateSecretRequest{Reference: "key", Data: []byte("new")})
	host := &api.RotateSecretRequest{Reference: node, Revoked: api.Kind_KIND_TOMBSTONE}
	for who, request := range map[string]*api.RotateSecretRequest{"vic": revokedSecret("key"), "dana": host} {
		_, err := callAs(t.Context(), w.Server, who, "RotateSecret", request)
		wantError(t, "the confirmation by "+who, err, warden.CodeDenied, who)
	}
	wantText(t, "the warnings", w.must("dana", "RotateSecret", revokedSecret("key")).(*api.RotateSecretReply).Warnings, "nodes of your zones")
	w.must("ada", "RotateSecret", host)
	wantText(t, "the list", w.must("ada", "Status", &api.StatusRequest{}).(*api.StatusReply).Stolen, "!pci-1")
}

// A job without a seed may or may not revoke what it replaces, so its rounds end no theft.
func TestAnOldValueOfAJobWithoutASeedNeedsARoundAndAConfirmation(t *testing.T) {
	w := newRenewing(t)
	w.create(makerSpec(func(s *api.ServiceSpec) { s.Task.Makes.Seed, s.Task.Constraints = "", []string{"node.hostname==a"} }))
	w.succeed("one")
	node := w.follow().NodeId
	w.must("dana", "RemoveService", &api.ReferenceRequest{Reference: "app"})
	w.request(&api.RoundOptions{})
	w.succeed("two")
	w.must("ada", "RemoveNode", &api.RemoveNodeRequest{Reference: node, Compromised: true})
	w.wantStatus("an old value of secret pw, stolen from b: run `wardenctl secret rotate --job --compromised pw`")
	w.request(&api.RoundOptions{Eviction: true})
	w.succeed("three")
	w.wantStatus("stolen from b: unless `wardenctl service logs job` shows")
	w.must("dana", "RotateSecret", revokedSecret("pw"))
}

func TestRoundsEndNeitherACertificateNorAValueFromBeforeTheJob(t *testing.T) {
	onA := func(s *api.ServiceSpec) { s.Task.Constraints = []string{"node.hostname==a"} }
	for name, expose := range map[string]func(w *renewing){
		"certificate": func(w *renewing) {
			w.create(makerSpec(onA))
			w.succeed(string(selfSignedPEM(w.t)))
			w.follow()
		},
		"before the job": func(w *renewing) {
			w.must("dana", "CreateSecret", &api.CreateSecretRequest{Name: "pw", Generate: &api.SecretRecipe{}})
			w.follow()
			w.create(makerSpec(onA))
			w.succeed("one")
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newRenewing(t)
			expose(w)
			w.must("ada", "RemoveNode", &api.RemoveNodeRequest{Reference: w.nodes["b"].Id, Compromised: true})
			w.request(&api.RoundOptions{Eviction: true})
			w.wantEviction()
			w.wantStatus("`wardenctl secret revoked pw`")
		})
	}
}

func TestAStolenValueThatItsJobKeepsHasAnotherStep(t *testing.T) {
	w := newRenewing(t)
	w.create(makerSpec(func(s *api.ServiceSpec) { s.Task.Makes.Seed, s.Task.Constraints = "", []string{"node.hostname==a"} }))
	w.succeed("same")
	w.must("ada", "RemoveNode", &api.RemoveNodeRequest{Reference: w.follow().NodeId, Compromised: true})
	w.request(&api.RoundOptions{Eviction: true})
	w.succeed("same")
	w.wantStatus("job job has kept this value")
}
