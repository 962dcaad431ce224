package control_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/store"
	"warden/store/storetest"
	"warden/test/guardtest"
)

func pushOf(z *guardtest.Zone) *api.PushCharterRequest {
	return &api.PushCharterRequest{Zone: z.Charter.Zone(), Part: z.Part(0)}
}

// refuses wants the call to fail with the text in its message or hint.
func (w *world) refuses(t *testing.T, method string, r proto.Message, text string) {
	t.Helper()
	_, err := call(t.Context(), w.Server, method, r)
	if err = api.FromError(err); err == nil || !strings.Contains(err.Error()+warden.HintOf(err), text) {
		t.Errorf("%s = %v (%s), want a refusal with %q", method, err, warden.HintOf(err), text)
	}
}

func TestManagersKeepOneSoundChain(t *testing.T) {
	w, z := newWorld(t), guardtest.New(t, "vault")
	for i := range 250 { // more than one command holds
		z.Order(z.Spec(fmt.Sprint("web", i), "true"))
	}
	for range 2 {
		if got := do[*api.CharterProgress](t, w.Server, "PushCharter", pushOf(z)); !proto.Equal(got, z.Charter.Progress()) {
			t.Fatalf("PushCharter = %v, want %v", got, z.Charter.Progress())
		}
	}
	do[*api.ChangeReply](t, w.Server, "CreateService", &api.CreateServiceRequest{Spec: z.Spec("web0", "true")})
	z.Sign(func(d *guard.Draft) { d.RemoveOrder(z.Charter.Orders("web0")[0]) })
	forged := api.Clone(pushOf(z))
	forged.Part.Entries[251].Signatures = nil
	w.refuses(t, "PushCharter", forged, "must sign")
	do[*api.CharterProgress](t, w.Server, "PushCharter", pushOf(z))
	if v := w.store.View(); v.ServiceByName("web0") != nil || len(v.CharterSpecs("vault")) != 249 {
		t.Error("the service or the spec of a removed order is still stored")
	}
	w.refuses(t, "List", &api.ListRequest{Kind: api.Kind_KIND_CHARTER_ITEM, References: []string{"vault/entry/1"}}, "only ReadCharter")

	other := pushOf(guardtest.New(t, "vault"))
	w.refuses(t, "PushCharter", other, "another entry 1")
	other.Replace = true
	if got := do[*api.CharterProgress](t, w.Server, "PushCharter", other); got.Length != 1 || w.store.View().CharterEntry("vault", 2) != nil {
		t.Errorf("PushCharter(replace) = %v, want only the new first entry", got)
	}
	do[*api.ChangeReply](t, w.Server, "RemoveZone", &api.ReferenceRequest{Reference: "vault"})
	if w.store.View().CharterEntry("vault", 1) != nil {
		t.Error("the chain outlives its zone")
	}

	do[*api.ChangeReply](t, w.Server, "CreateZone", &api.CreateZoneRequest{Name: "vault"})
	do[*api.ChangeReply](t, w.Server, "CreateSecret", &api.CreateSecretRequest{Name: "seen", Zones: []string{"vault"}, Data: []byte("x")})
	w.refuses(t, "PushCharter", other, "secret seen")
	w.refuses(t, "PushCharter", pushOf(guardtest.New(t, "default")), "cannot be guarded")
}

func TestManagersRefuseWhatIsNotSigned(t *testing.T) {
	w, z, zones := newWorld(t), guardtest.New(t, "vault"), []string{"vault"}
	z.Value(&api.ValueLine{Name: "key"}, "old")
	stored := z.Value(&api.ValueLine{Name: "key"}, "new")
	z.Order(z.Spec("web", "true"))
	z.Sign(func(d *guard.Draft) { d.AddNetwork(&api.NetworkLine{Name: "back"}) })
	do[*api.CharterProgress](t, w.Server, "PushCharter", pushOf(z))
	do[*api.ChangeReply](t, w.Server, "CreateSecret", &api.CreateSecretRequest{Name: "key", Zones: zones, Data: bytes.Clone(stored), GuardedVersion: 2})
	do[*api.ChangeReply](t, w.Server, "CreateNetwork", &api.CreateNetworkRequest{Name: "back", Zones: zones})
	do[*api.ChangeReply](t, w.Server, "CreateService", &api.CreateServiceRequest{Spec: z.Spec("web", "true")})
	do[*api.ChangeReply](t, w.Server, "ScaleService", &api.ScaleServiceRequest{Reference: "web", Replicas: 3})
	read := do[*api.ReadCharterReply](t, w.Server, "ReadCharter", &api.ReadCharterRequest{Zone: "vault", After: 3, Values: [][]byte{guard.Sum(stored).Bytes()}})
	if len(read.Part.Entries) != 2 || len(read.Values) != 1 || !bytes.Equal(read.Values[0], stored) {
		t.Errorf("ReadCharter = %v, want two entries and the ciphertext", read)
	}

	w.refuses(t, "CreateService", &api.CreateServiceRequest{Spec: z.Spec("miner", "true")}, "wardenctl service create")
	w.refuses(t, "UpdateService", &api.UpdateServiceRequest{Reference: "web", Version: 2, Spec: z.Spec("web", "false")}, "wardenctl service update")
	w.refuses(t, "RemoveService", &api.ReferenceRequest{Reference: "web"}, "wardenctl service rm")
	w.refuses(t, "CreateSecret", &api.CreateSecretRequest{Name: "made", Zones: zones, Generate: &api.SecretRecipe{}}, "wardenctl secret create")
	w.refuses(t, "RotateSecret", &api.RotateSecretRequest{Reference: "key", Data: []byte("x"), GuardedVersion: 3}, "wardenctl secret rotate")
	w.refuses(t, "UpdateSecret", &api.UpdateSecretRequest{Reference: "key", Data: []byte("x")}, "wardenctl secret rotate")
	w.refuses(t, "RemoveSecret", &api.ReferenceRequest{Reference: "key"}, "wardenctl secret rm")
	w.refuses(t, "CreateNetwork", &api.CreateNetworkRequest{Name: "front", Zones: zones}, "wardenctl network create")
	w.refuses(t, "CreateNetwork", &api.CreateNetworkRequest{Name: "front", Zones: append(zones, "default")}, "shares no network")
	w.refuses(t, "RemoveNetwork", &api.ReferenceRequest{Reference: "back"}, "wardenctl network rm")
	w.refuses(t, "UpdateZone", &api.UpdateZoneRequest{Reference: "vault", BindMountsAdd: []string{"/srv"}}, "wardenctl zone update")
	w.refuses(t, "CreateToken", &api.CreateTokenRequest{Role: api.Role_ROLE_MANAGER, Zone: "vault"}, "cannot be managers")
	w.refuses(t, "UpdateNode", &api.UpdateNodeRequest{Reference: w.store.View().Nodes()[0].Id, Zone: "vault"}, "no node moves")
}

// withVault returns a staffed world with the guarded zone vault, which has a secret and a config.
func withVault(t *testing.T) (w staffed, config []byte) {
	w, z, zones := newStaffed(t), guardtest.New(t, "vault"), []string{"vault"}
	secret, config := z.Value(&api.ValueLine{Name: "card"}, "number"), z.Value(&api.ValueLine{Name: "site", Config: true}, "text")
	w.must("ada", "PushCharter", pushOf(z))
	w.must("ada", "CreateSecret", &api.CreateSecretRequest{Name: "card", Zones: zones, Data: secret, GuardedVersion: 1})
	w.must("ada", "CreateConfig", &api.CreateSecretRequest{Name: "site", Zones: zones, Data: config, GuardedVersion: 1})
	return w, config
}

func TestReadingACharterNeedsAGrantAndIsAudited(t *testing.T) {
	w, config := withVault(t)
	answers := func(zone string) string {
		_, read := callAs(t.Context(), w.Server, "dana", "ReadCharter", &api.ReadCharterRequest{Zone: zone})
		verify := api.FromError(w.As(staffActor("dana")).VerifyZone(&api.VerifyZoneRequest{Zone: zone}, &stream[api.VerifyZoneReply]{ctx: t.Context()}))
		wantError(t, "ReadCharter", read, warden.CodeDenied)
		wantError(t, "VerifyZone", verify, warden.CodeDenied)
		return strings.ReplaceAll(fmt.Sprint(read, verify), zone, "ZONE")
	}
	if hidden, missing := answers("vault"), answers("nowhere"); hidden != missing {
		t.Errorf("a hidden zone gives %q, and a missing zone gives %q", hidden, missing)
	}

	w.must("ada", "ReadCharter", &api.ReadCharterRequest{Zone: "vault", Values: [][]byte{guard.Sum(config).Bytes()}})
	found, _, err := searched(t, w.world, &api.SearchAuditRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if last := found[len(found)-1]; last.ActorName != "ada" || last.Action != "read config" || last.Objects[0].Name != "site" {
		t.Errorf("the last audit record = %v, want that ada has read config site", last)
	}
}

func TestRemovalKnowsWhoHadTheZoneKey(t *testing.T) {
	w, _ := withVault(t)
	w.must("ada", "CreateSecret", &api.CreateSecretRequest{Name: "plain", Data: []byte("x")})
	token := storetest.Token(api.Role_ROLE_WORKER)
	token.Zone = "vault"
	storetest.Propose(t, w.store, store.Put(token, 0))
	storetest.Propose(t, w.store, storetest.Join(storetest.Node("v1", token))...)
	remove := func(name string) *api.RemoveNodeReply {
		return do[*api.RemoveNodeReply](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: name, Compromised: true, Force: true})
	}
	if got := remove("v1").Todo; len(got) == 0 || !strings.Contains(got[0], "zone rotate-key") {
		t.Errorf("RemoveNode(a guarded node).Todo = %q, want the zone key first", got)
	}
	if got := remove("m2"); len(got.Exposures) != 1 || got.Exposures[0].SecretName != "plain" || !strings.Contains(fmt.Sprint(got.Todo), "zone verify vault") {
		t.Errorf("RemoveNode(a manager) = %v, want only the secret plain, and the advice to verify the zone", got)
	}
}

func TestANewPoolNeedsTheOwners(t *testing.T) {
	w, _ := withVault(t)
	got := do[*api.ChangeReply](t, w.Server, "UpdateCluster", &api.UpdateClusterRequest{AddressPoolsAdd: []string{"172.20.0.0/16"}}).Warnings
	if len(got) != 1 || !strings.Contains(got[0], "--address-pool-add 172.20.0.0/16 vault") {
		t.Errorf("UpdateCluster warns %q, want the command for the owners of vault", got)
	}
}
