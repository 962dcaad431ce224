package control_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
	"warden/taskspec"
)

func TestARecipeLastsUntilAValueIsGiven(t *testing.T) {
	w := newWorld(t)
	id := do[*api.ChangeReply](t, w.Server, "CreateSecret", &api.CreateSecretRequest{Name: "db", Generate: &api.SecretRecipe{Length: 40, Alphabet: "abcd"}}).Id
	rotate := func(length uint32, alphabet string) proto.Message {
		return &api.RotateSecretRequest{Reference: "db", Generate: &api.SecretRecipe{Length: length, Alphabet: alphabet}}
	}
	last := ""
	for i, c := range []struct {
		method    string
		request   proto.Message
		value     string
		generated bool
	}{
		{"UpdateSecret", &api.UpdateSecretRequest{Reference: "db", Labels: map[string]string{"a": "b"}}, "[a-d]{40}", true},
		{"RotateSecret", rotate(0, ""), "[a-d]{40}", true},
		{"RotateSecret", rotate(50, ""), "[a-d]{50}", true},
		{"RotateSecret", rotate(0, "xyz"), "[x-z]{50}", true},
		{"RotateSecret", &api.RotateSecretRequest{Reference: "db", Data: []byte("typed")}, "typed", false},
		{"RotateSecret", rotate(0, ""), "[0-9A-Za-z]{32}", true},
		{"UpdateSecret", &api.UpdateSecretRequest{Reference: "db", Data: []byte("typed")}, "typed", false},
	} {
		reply := do[proto.Message](t, w.Server, c.method, c.request)
		now, value := w.store.View().Secret(id), w.value(t, id, uint64(i+1))
		if !regexp.MustCompile("^"+c.value+"$").MatchString(value) || value == last || (now.Recipe != nil) != c.generated || now.CurrentVersion != uint64(i+1) {
			t.Errorf("%s(%v) stores %q in %v, want a new value %s, generated: %t", c.method, c.request, value, now, c.value, c.generated)
		}
		if last = value; strings.Contains(fmt.Sprint(reply), value) {
			t.Errorf("%s = %v, which has the value", c.method, reply)
		}
	}
}

func TestARepeatedRequestGeneratesOnce(t *testing.T) {
	w := newWorld(t)
	twice := func(method string, request proto.Message, version uint64) {
		values := map[string]bool{}
		for range 2 {
			_, err := call(withRequest(t.Context(), method), w.Server, method, proto.Clone(request))
			now := w.store.View().SecretByName("db")
			if err != nil || now.CurrentVersion != version {
				t.Fatalf("%s = %v and stores %v, want version %d", method, err, now, version)
			}
			values[w.value(t, now.Id, version)] = true
		}
		if len(values) != 1 {
			t.Errorf("the repeated %s changed the value", method)
		}
	}
	twice("CreateSecret", &api.CreateSecretRequest{Name: "db", Generate: &api.SecretRecipe{}}, 1)
	twice("RotateSecret", &api.RotateSecretRequest{Reference: "db", Generate: &api.SecretRecipe{}}, 2)
}

func TestWhatCannotBeGenerated(t *testing.T) {
	w, usual := newWorld(t), &api.SecretRecipe{}
	do[*api.ChangeReply](t, w.Server, "CreateSecret", &api.CreateSecretRequest{Name: "conf", Data: []byte("a"), TemplateDriver: taskspec.TemplateDriver})
	login := do[*api.ChangeReply](t, w.Server, "LogIn", &api.LogInRequest{Registry: "registry.example", User: "ci", Data: []byte("a")}).Id
	for _, c := range []struct {
		method  string
		request proto.Message
		want    string
	}{
		{"CreateSecret", &api.CreateSecretRequest{Name: "a", Generate: usual, Data: []byte("a")}, "both a value and a recipe"},
		{"CreateSecret", &api.CreateSecretRequest{Name: "a", Generate: usual, TemplateDriver: taskspec.TemplateDriver}, "a template cannot"},
		{"CreateSecret", &api.CreateSecretRequest{Name: "a", Generate: &api.SecretRecipe{Length: 4}}, "could be guessed"},
		{"CreateConfig", &api.CreateSecretRequest{Name: "a", Generate: usual}, "a config cannot"},
		{"RotateConfig", &api.RotateSecretRequest{Reference: "a", Generate: usual}, "a config cannot"},
		{"RotateSecret", &api.RotateSecretRequest{Reference: "conf", Generate: usual}, "a template cannot"},
		{"RotateSecret", &api.RotateSecretRequest{Reference: login, Generate: usual}, "login for registry"},
	} {
		_, err := call(t.Context(), w.Server, c.method, c.request)
		wantError(t, fmt.Sprintf("%s(%v)", c.method, c.request), err, warden.CodeInvalid, c.want)
	}
}

func TestAPlanStoresNoGeneratedSecret(t *testing.T) {
	w := newWorld(t)
	reply := do[*api.CheckPlanReply](t, w.Server, "CheckPlan", &api.CheckPlanRequest{Steps: []*api.PlanStep{
		{SizeBytes: 1, Of: &api.PlanStep_CreateSecret{CreateSecret: &api.CreateSecretRequest{Name: "db", Generate: &api.SecretRecipe{}}}},
		{Of: &api.PlanStep_RotateSecret{RotateSecret: &api.RotateSecretRequest{Reference: "db", Generate: &api.SecretRecipe{}}}},
	}})
	if stored := w.store.View().SecretByName("db"); strings.Count(reply.String(), "STEP_EFFECT_CHANGES") != 2 || stored != nil {
		t.Errorf("CheckPlan = %v and stores %v, want two changes and no secret", reply, stored)
	}
}

func TestNoValueIsGeneratedUnderTheKeyOfARemovedManager(t *testing.T) {
	gone := storetest.Manager(warden.NewID())
	w := newWorld(t, gone)
	// The fake cluster rotates no keys.
	removal := do[*api.RemoveNodeReply](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: gone.Id, Compromised: true})
	request := &api.CreateSecretRequest{Name: "db", Generate: &api.SecretRecipe{}}
	_, err := call(t.Context(), w.Server, "CreateSecret", request)
	wantError(t, "a recipe before the keys are rotated", err, warden.CodeConflict, "a removed manager")

	cluster := api.Clone(w.store.View().Cluster())
	cluster.RotatedIndex = removal.Index
	if _, err := w.store.Propose(t.Context(), store.NamedCommand("rotate keyset", store.System("rotation", w.store.Leader()), store.Put(cluster, cluster.Meta.Version))); err != nil {
		t.Fatal(err)
	}
	do[*api.ChangeReply](t, w.Server, "CreateSecret", request)
}

// After a recovery, the keys are rotated only when all nodes are back, which can take minutes.
func TestValuesAreGeneratedRightAfterARecovery(t *testing.T) {
	lost := storetest.Manager(warden.NewID())
	w := newWorld(t, lost)
	storetest.Propose(t, w.store, store.Put(&api.Tombstone{Id: lost.Id, Hostname: lost.Hostname, Role: lost.Role, LeftBehind: true}, 0), store.Delete(w.store.View().Node(lost.Id)))
	do[*api.ChangeReply](t, w.Server, "CreateSecret", &api.CreateSecretRequest{Name: "db", Generate: &api.SecretRecipe{}})
}
