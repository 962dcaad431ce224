package control_test

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

func TestUpdateSecretChangesOnlyWhatDiffers(t *testing.T) {
	for _, noun := range []string{"Secret", "Config"} {
		w := newWorld(t)
		id := do[*api.ChangeReply](t, w.Server, "Create"+noun, &api.CreateSecretRequest{Name: "db", Data: []byte("one")}).Id
		labels := map[string]string{"a": "b"}
		for _, c := range []struct {
			request *api.UpdateSecretRequest
			// whether the labels change, the new version, and the record's two versions
			want string
		}{
			{&api.UpdateSecretRequest{Data: []byte("one")}, "false 0 1 1"},
			{&api.UpdateSecretRequest{Data: []byte("two"), Labels: labels, DryRun: true}, "true 2 1 1"},
			{&api.UpdateSecretRequest{Labels: labels, Version: 1}, "true 0 2 1"},
			{&api.UpdateSecretRequest{Data: []byte("two"), Labels: labels}, "false 2 3 2"},
			{&api.UpdateSecretRequest{Data: []byte("two"), Labels: labels}, "false 0 3 2"},
			{&api.UpdateSecretRequest{Data: []byte("three")}, "true 3 4 3"},
		} {
			c.request.Reference = "db"
			reply := do[*api.UpdateSecretReply](t, w.Server, "Update"+noun, proto.Clone(c.request))
			now := w.store.View().File(id)
			if got := fmt.Sprint(reply.LabelsChanged, reply.Rotation.GetVersion(), now.Meta.Version, now.CurrentVersion); got != c.want {
				t.Errorf("Update%s(%v) = %s, want %s", noun, c.request, got, c.want)
			}
		}
		if noun == "Secret" && w.value(t, id, 3) != "three" {
			t.Errorf("version 3 = %q, want three", w.value(t, id, 3))
		}
		_, err := call(t.Context(), w.Server, "Update"+noun, &api.UpdateSecretRequest{Reference: "db", Version: 3})
		wantError(t, "an update of an old version", err, warden.CodeConflict, "has changed")
	}
}

func TestRepeatedUpdateOfASecretHasOneEffect(t *testing.T) {
	w := newWorld(t)
	id := do[*api.ChangeReply](t, w.Server, "CreateSecret", &api.CreateSecretRequest{Name: "db", Data: []byte("one")}).Id
	for run := range 2 {
		reply, err := call(withRequest(t.Context(), "once"), w.Server, "UpdateSecret", &api.UpdateSecretRequest{Reference: "db", Version: 1, Data: []byte("two")})
		if err != nil || reply.(*api.UpdateSecretReply).Rotation.GetVersion() != 2 {
			t.Fatalf("run %d: UpdateSecret = %v, %v, want version 2", run, reply, err)
		}
		do[*api.UpdateSecretReply](t, w.Server, "UpdateSecret", &api.UpdateSecretRequest{Reference: "db", Data: []byte("somebody else's")})
	}
	if n := w.store.View().Secret(id).CurrentVersion; n != 3 {
		t.Errorf("the current version is %d, want 3", n)
	}
}

// A comparison tests a guess, so it needs the right to rotate, and it leaves a record.
func TestComparingASecret(t *testing.T) {
	w := newStaffed(t)
	for _, zone := range []string{"pci", "lab"} {
		w.must("ada", "CreateSecret", &api.CreateSecretRequest{Name: zone, Zones: []string{zone}, Data: []byte("right")})
	}
	for _, guess := range []string{"right", "wrong"} {
		_, err := callAs(t.Context(), w.Server, "dana", "UpdateSecret", &api.UpdateSecretRequest{Reference: "lab", Data: []byte(guess), DryRun: true})
		wantError(t, "a viewer's "+guess+" guess", err, warden.CodeDenied, "lab")
		size := w.recorded()
		reply := w.must("dana", "UpdateSecret", &api.UpdateSecretRequest{Reference: "pci", Data: []byte(guess), DryRun: true}).(*api.UpdateSecretReply)
		if (reply.Rotation == nil) != (guess == "right") || w.recorded() != size+1 {
			t.Errorf("the %s guess = %v with %d records, want one record", guess, reply, w.recorded()-size)
		}
	}
}
