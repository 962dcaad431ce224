package control_test

import (
	"fmt"
	"testing"

	"warden"
	"warden/api"
	"warden/internal/keys/fingerprint"
	"warden/internal/keys/fingerprint/upkeep"
	"warden/store"
	"warden/store/storetest"
)

// burgled is a staffed world whose zone pci has the secret db of the stack shop.
type burgled struct{ staffed }

var shopLabels = map[string]string{api.StackLabel: "shop"}

// newBurgled stores the values as the versions of db. The node pci-1 gets the first one.
func newBurgled(t *testing.T, values ...string) burgled {
	w := burgled{newStaffed(t)}
	w.create("dana", values[0], "pci")
	w.giveToNode("user")
	for _, value := range values[1:] {
		w.rotate(value)
	}
	return w
}

// giveToNode assigns the current version of db to pci-1, in a task of a new service. It then ends
// the task, runs meanwhile, and removes the service.
func (w burgled) giveToNode(name string, meanwhile ...func()) {
	ref := storetest.Reference(w.db())
	ref.Version = w.db().CurrentVersion
	s := storetest.Service(name, "pci", ref)
	id, err := w.store.View().Resolve(api.Kind_KIND_NODE, "pci-1")
	if err != nil {
		w.t.Fatal(err)
	}
	task := storetest.Placed(storetest.Task(s, 1), id)
	storetest.Propose(w.t, w.store, store.Put(s, 0), store.Put(task, 0))
	storetest.Propose(w.t, w.store, storetest.Report(task, api.TaskState_TASK_SHUTDOWN))
	for _, f := range meanwhile {
		f()
	}
	storetest.Propose(w.t, w.store, store.Delete(w.store.View().Service(s.Id)))
}

// newBurgledVault evicts pci-1 while a protected service uses db, whose value is "old". That
// service is removed afterwards.
func newBurgledVault(t *testing.T) burgled {
	w := burgled{newStaffed(t)}
	zone := api.Clone(w.store.View().Zone("pci"))
	zone.TaskPolicy = &api.TaskPolicy{ProtectedServices: []*api.ProtectedService{{Name: "vault"}}}
	storetest.Propose(t, w.store, store.Put(zone, zone.Meta.Version))
	w.create("ada", "old", "pci")
	w.giveToNode("vault", func() { w.evict("pci-1") })
	return w
}

func (w burgled) db() *api.Secret { return w.store.View().SecretByName("db") }

func (w burgled) evict(name string) *api.RemoveNodeReply {
	return w.must("ada", "RemoveNode", &api.RemoveNodeRequest{Reference: name, Force: true, Compromised: true}).(*api.RemoveNodeReply)
}

func (w burgled) create(by, value string, zones ...string) []string {
	r := &api.CreateSecretRequest{Name: "db", Labels: shopLabels, Zones: zones, Data: []byte(value)}
	return w.must(by, "CreateSecret", r).(*api.ChangeReply).Warnings
}

func (w burgled) rotate(value string) []string {
	return w.must("dora", "RotateSecret", &api.RotateSecretRequest{Reference: "db", Data: []byte(value)}).(*api.RotateSecretReply).Warnings
}

func (w burgled) deploy(value string) *api.UpdateSecretReply {
	return w.must("dana", "UpdateSecret", &api.UpdateSecretRequest{Reference: "db", Labels: shopLabels, Data: []byte(value)}).(*api.UpdateSecretReply)
}

func (w burgled) remove(ref string) {
	w.must("ada", "RemoveSecret", &api.ReferenceRequest{Reference: ref})
}

func (w burgled) confirm(notConfidential bool) error {
	r := &api.RotateSecretRequest{Reference: "db", Revoked: api.Kind_KIND_SECRET, NotConfidential: notConfidential}
	_, err := callAs(w.t.Context(), w.Server, "ada", "RotateSecret", r)
	return err
}

func (w burgled) mustConfirm(notConfidential bool) {
	w.t.Helper()
	if err := w.confirm(notConfidential); err != nil {
		w.t.Fatalf("RotateSecret(revoked) = %v", err)
	}
}

func (w burgled) wantList(when string, texts ...string) {
	w.t.Helper()
	wantText(w.t, "the list "+when, w.must("ada", "Status", &api.StatusRequest{}).(*api.StatusReply).Stolen, texts...)
}

func (w burgled) comparisons() int {
	found, _, err := searched(w.t, w.world, &api.SearchAuditRequest{Action: "compare secret"})
	if err != nil {
		w.t.Fatal(err)
	}
	return len(found)
}

const stolenAgain = " had this value of secret db"

// The deployer sees neither the manager nor its theft, and is protected all the same.
func TestADeployDoesNotBringAStolenValueBack(t *testing.T) {
	for _, stolen := range []string{"pci-1", "m2"} {
		w := newBurgled(t, "old\n")
		w.evict(stolen)
		w.wantList("after the theft", "secret db, stolen from "+stolen, "comes from a file of stack shop")
		wantText(t, "the warnings before the rotation", w.deploy("old\n").Warnings, stolenAgain, "!m2")

		w.rotate("new")
		w.remove("db@1")
		w.mustConfirm(false)
		for _, value := range []string{"old\n", "old\r\n"} {
			if r := w.deploy(value); !r.Withheld || r.Rotation != nil || r.UndoesRotation || w.db().CurrentVersion != 2 {
				t.Errorf("after the theft of %s, UpdateSecret(%q) = %v, want it to keep version 2", stolen, value, r)
			}
		}
		w.wantList("after the deploy", "!secret db")
		if r := w.deploy("newer"); r.Withheld || len(r.Warnings) > 0 || w.db().CurrentVersion != 3 {
			t.Errorf("UpdateSecret(a new value) = %v, want version 3", r)
		}
	}
}

func TestAManagerHadEveryVersion(t *testing.T) {
	w := newBurgled(t, "1", "2", "3", "4")
	w.evict("m2")
	w.rotate("5")
	for n := 1; n <= 4; n++ {
		w.remove(fmt.Sprint("db@", n))
		if r := w.deploy(fmt.Sprint(n)); !r.Withheld {
			t.Errorf("UpdateSecret(the value of version %d) = %v, want it withheld", n, r)
		}
	}
}

func TestAWorkerHadOnlyItsOwnVersions(t *testing.T) {
	w := newBurgled(t, "1", "2", "3")
	w.evict("pci-1")
	if r := w.deploy("2"); r.Withheld {
		t.Errorf("UpdateSecret(a value that the node never got) = %v, want a rotation", r)
	}
}

func TestAStolenValueThatIsStoredOnPurposeIsListedAgain(t *testing.T) {
	ways := map[string]func(burgled) []string{
		"a rotation":                 func(w burgled) []string { return w.rotate("old") },
		"a new secret":               func(w burgled) []string { w.remove("db"); return w.create("dana", "old", "pci") },
		"a new secret in more zones": func(w burgled) []string { w.remove("db"); return w.create("dora", "old", "lab", "pci") },
		"the first value of a job's secret": func(w burgled) []string {
			w.remove("db")
			w.must("dana", "CreateSecret", &api.CreateSecretRequest{Name: "db", Zones: []string{"pci"}, AwaitsJob: true})
			return w.deploy("old").Warnings
		},
	}
	for name, storeAgain := range ways {
		t.Run(name, func(t *testing.T) {
			w := newBurgled(t, "old")
			w.evict("pci-1")
			wantText(t, "the warnings about a new value", w.rotate("new"), "!"+stolenAgain)
			w.mustConfirm(false)
			before := w.comparisons()

			wantText(t, "the warnings", storeAgain(w), "the compromised node pci-1"+stolenAgain)
			w.wantList("afterwards", "[secret db, stolen from pci-1")
			wantError(t, "the confirmation", w.confirm(false), warden.CodeInUse, "still the current one")
			if w.comparisons() == before {
				t.Error("the audit log has no record of the comparison")
			}
			w.rotate("newer")
			w.wantList("after the next rotation", "an old value of secret db")
		})
	}
}

func TestAVersionThatRepeatsAStolenValueIsStolenToo(t *testing.T) {
	w := newBurgled(t, "old", "other", "old")
	var versions []uint64
	for _, e := range w.evict("pci-1").Exposures {
		versions = append(versions, e.Version)
	}
	if fmt.Sprint(versions) != "[1 3]" {
		t.Errorf("RemoveNode() lists the versions %v, want 1 and 3", versions)
	}
	w.wantList("after the theft", "[secret db, stolen from pci-1")
}

func TestASecretKeepsItsFingerprintsWhenItsProtectionEnds(t *testing.T) {
	w := newBurgledVault(t)
	w.rotate("new")
	if r := w.deploy("old"); !r.Withheld {
		t.Errorf("UpdateSecret(the stolen value, by a deployer) = %v, want it withheld", r)
	}
}

// The deploy has seen no fingerprint, and the maker of the fingerprint has seen no new version.
func TestAValueThatReturnsDuringTheEvictionIsListed(t *testing.T) {
	w := burgled{newStaffed(t)}
	w.create("ada", "old")
	storetest.Steal(t, w.store, w.db())
	rotate := func(value string) {
		w.must("ada", "RotateSecret", &api.RotateSecretRequest{Reference: "db", Data: []byte(value)})
	}
	rotate("new")
	fingerprints, err := fingerprint.Due(w.store.View())
	if err != nil {
		t.Fatal(err)
	}
	rotate("old")
	storetest.Propose(t, w.store, fingerprints...)
	if err := upkeep.Run(t.Context(), w.store, store.System("test", "")); err != nil {
		t.Fatal(err)
	}
	w.wantList("after the leader's next pass", "[secret db, stolen from thief")
}

func TestAManagerRemembersOnlySoManyRemovedSecrets(t *testing.T) {
	m2 := storetest.Manager(warden.NewID())
	records := []store.Record{m2}
	for i := range warden.SecretsMax {
		id := warden.NewID()
		records = append(records, &api.Exposure{Id: store.ExposureID(m2.Id, id, 1), NodeId: m2.Id, SecretId: id,
			SecretName: fmt.Sprint("gone", i), Version: 1, LastNs: int64(i + 1)})
	}
	w := burgled{newStaffed(t, records...)}
	w.create("dana", "value", "pci")
	w.remove("db")
	kept := map[string]bool{}
	for _, e := range w.store.View().ExposuresByNode(m2.Id) {
		kept[e.SecretName] = true
	}
	if len(kept) != warden.SecretsMax || !kept["db"] || kept["gone0"] {
		t.Errorf("the manager has %d records, want the last %d", len(kept), warden.SecretsMax)
	}
}

func TestRepeatsOfAStolenValueDoNotFillTheState(t *testing.T) {
	w := newBurgled(t, "old")
	w.evict("pci-1")
	for range 10 {
		w.rotate("old")
		w.remove(fmt.Sprint("db@", w.db().CurrentVersion-1))
	}
	if n := len(w.store.View().Exposures()); n > 3 {
		t.Errorf("the state has %d exposures, want the stolen one and at most two repeats", n)
	}
}

func TestNobodyGainsAWayToTestGuesses(t *testing.T) {
	t.Run("in another zone", func(t *testing.T) {
		w := newBurgled(t, "old")
		w.evict("pci-1")
		w.remove("db")
		wantText(t, "the warnings", w.create("dora", "old", "lab"), "!compromised")
	})
	t.Run("under another name", func(t *testing.T) {
		w := newBurgled(t, "old")
		w.evict("pci-1")
		r := w.must("dana", "CreateSecret", &api.CreateSecretRequest{Name: "guess", Zones: []string{"pci"}, Data: []byte("old")})
		wantText(t, "the reply", r, "!compromised")
	})
	t.Run("in one of the secret's zones", func(t *testing.T) {
		w := burgled{newStaffed(t)}
		w.create("dora", "old", "lab", "pci")
		w.evict("m2")
		w.remove("db")
		wantText(t, "the warnings", w.create("dana", "old", "pci"), "!compromised")
	})
	t.Run("in the trial of a plan", func(t *testing.T) {
		w := newBurgled(t, "old")
		w.evict("pci-1")
		w.remove("db")
		guess := &api.CreateSecretRequest{Name: "db", Zones: []string{"pci"}, Data: []byte("old")}
		r := w.must("dana", "CheckPlan", &api.CheckPlanRequest{Steps: []*api.PlanStep{{Of: &api.PlanStep_CreateSecret{CreateSecret: guess}}}})
		wantText(t, "the verdict", r, "!compromised", "!REFUSED")
	})
	t.Run("about the secret of a protected service", func(t *testing.T) {
		w := newBurgledVault(t)
		w.remove("db")
		wantText(t, "a deployer's warnings", w.create("dana", "old", "pci"), "!compromised")
		w.remove("db")
		wantText(t, "an admin's warnings", w.create("ada", "old", "pci"), stolenAgain)
	})
	t.Run("from a reply", func(t *testing.T) {
		w := newBurgled(t, "old")
		wantText(t, "the removal", w.evict("pci-1"), "!fingerprint:")
		wantText(t, "the stored exposures", w.store.View().Exposures(), "fingerprint:")
		wantText(t, "the listed exposures", w.must("ada", "List", &api.ListRequest{Kind: api.Kind_KIND_EXPOSURE}), "db", "!fingerprint:")
	})
}

func TestAValueThatIsNotConfidentialMayStay(t *testing.T) {
	for _, stolen := range []string{"pci-1", "m2"} {
		w := newBurgled(t, "shop")
		w.evict(stolen)
		wantText(t, "the hint", warden.HintOf(w.confirm(false)), "--not-confidential")
		w.mustConfirm(true)
		w.mustConfirm(true)
		w.wantList("after the confirmation", "!secret db")
		if r := w.deploy("shop"); r.Withheld || len(r.Warnings) > 0 {
			t.Errorf("UpdateSecret(the same value) = %v, want no warning", r)
		}
	}
	w := newBurgled(t, "password", "shop")
	w.evict("pci-1")
	wantError(t, "the confirmation for an older value", w.confirm(true), warden.CodeInvalid, "only older values")
}

func TestAStolenLoginIsRecognised(t *testing.T) {
	w := burgled{newStaffed(t)}
	logIn := func(password string) []string {
		r := &api.LogInRequest{Registry: "registry.example", User: "ci", Zones: []string{"pci"}, Data: []byte(password)}
		return w.must("dana", "LogIn", r).(*api.ChangeReply).Warnings
	}
	const again = "a compromised node had this password for registry registry.example"
	logIn("old")
	w.evict("m2")
	wantText(t, "the warnings about a new password", logIn("new"), "!"+again)
	w.must("ada", "RotateSecret", &api.RotateSecretRequest{Reference: "registry.example", Revoked: api.Kind_KIND_SECRET})
	w.wantList("after the confirmation", "!registry.example")
	wantText(t, "the warnings about the stolen password", logIn("old"), again)
	w.wantList("after its return", "a password for registry registry.example, stolen from m2")
}

func TestAStolenValueThatAJobMakesAgainIsListedAgain(t *testing.T) {
	w := newRenewing(t)
	w.create(makerSpec(func(s *api.ServiceSpec) {
		s.Task.Makes.Seed, s.Task.Constraints = "", []string{"node.hostname==a"}
	}))
	w.succeed("one")
	w.must("ada", "RemoveNode", &api.RemoveNodeRequest{Reference: w.follow().NodeId, Force: true, Compromised: true})
	w.request(&api.RoundOptions{Eviction: true})
	w.succeed("two")
	w.must("ada", "RotateSecret", &api.RotateSecretRequest{Reference: "pw", Revoked: api.Kind_KIND_SECRET})
	w.request(&api.RoundOptions{})
	w.succeed("one")
	w.wantStatus("a thief can still use secret pw, stolen from b")
}
