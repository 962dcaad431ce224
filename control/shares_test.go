package control_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/control"
)

// The cluster takes a split key only with a sound record.
func TestRecordOfShares(t *testing.T) {
	to := recipient(t)
	id := autolock.Recipient(to).KeyID()
	digests := func(count, size int) [][]byte { return slices.Repeat([][]byte{make([]byte, size)}, count) }
	sound := &api.KeyShares{KeyId: id, Threshold: 2, Digests: digests(warden.SharesMax, 32)}
	turnOn := func(w *world, record *api.KeyShares) error {
		_, err := call(t.Context(), w.Server, "UpdateCluster", &api.UpdateClusterRequest{Autolock: new(true), UnlockRecipient: to, UnlockShares: record})
		return err
	}
	w := newWorld(t)
	for _, bad := range []*api.KeyShares{
		{KeyId: "other", Threshold: 2, Digests: digests(2, 32)},
		{KeyId: id, Threshold: 1, Digests: digests(2, 32)},
		{KeyId: id, Threshold: 3, Digests: digests(2, 32)},
		{KeyId: id, Threshold: 2, Digests: digests(2, 33)},
		{KeyId: id, Threshold: 2, Digests: digests(warden.SharesMax+1, 32)},
	} {
		if err := turnOn(w, bad); warden.CodeOf(err) != warden.CodeInvalid {
			t.Errorf("UpdateCluster(%v) = %v, want invalid", bad, err)
		}
	}
	if err := turnOn(w, sound); err != nil || w.store.View().Cluster().UnlockShares == nil {
		t.Fatalf("UpdateCluster(a sound record) = %v, want the record stored", err)
	}
	do[*api.ChangeReply](t, w.Server, "UpdateCluster", &api.UpdateClusterRequest{Autolock: new(false)})
	if got := w.store.View().Cluster().UnlockShares; got != nil {
		t.Errorf("the record without autolock = %v, want none", got)
	}
}

// splitKey returns a request for a new unlock key that has three shares.
func splitKey(t *testing.T) *api.RotateUnlockKeyRequest {
	to := recipient(t)
	record := &api.KeyShares{KeyId: autolock.Recipient(to).KeyID(), Threshold: 2, Digests: slices.Repeat([][]byte{make([]byte, 32)}, 3)}
	return &api.RotateUnlockKeyRequest{UnlockRecipient: to, UnlockShares: record}
}

func TestStatusReportsLostShares(t *testing.T) {
	w := newWorld(t)
	step := func(what, method string, r proto.Message, note string, threshold uint64) {
		t.Helper()
		do[*api.ChangeReply](t, w.Server, method, r)
		got := ""
		for _, line := range do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).Notes {
			if strings.Contains(line, "has had no shares") {
				got = line
			}
		}
		if (got == "") != (note == "") || !strings.Contains(got, note) {
			t.Errorf("after %s, the note = %q, want %q", what, got, note)
		}
		if got := control.ClusterFacts(w.store.View(), time.Now()).UnlockThreshold; got != threshold {
			t.Errorf("after %s, the threshold = %d, want %d", what, got, threshold)
		}
	}
	on := func() proto.Message {
		return &api.UpdateClusterRequest{Autolock: new(true), UnlockRecipient: recipient(t)}
	}
	whole := func() proto.Message { return &api.RotateUnlockKeyRequest{UnlockRecipient: recipient(t)} }
	step("a first whole key", "UpdateCluster", on(), "", 1)
	step("shares", "RotateUnlockKey", splitKey(t), "", 2)
	step("a whole key", "RotateUnlockKey", whole(), "one person can unlock", 1)
	step("another whole key", "RotateUnlockKey", whole(), "one person can unlock", 1)
	step("new shares", "RotateUnlockKey", splitKey(t), "", 2)
	step("the end of autolock", "UpdateCluster", &api.UpdateClusterRequest{Autolock: new(false)}, "autolock was turned off", 0)
	step("autolock with a whole key", "UpdateCluster", on(), "one person can unlock", 1)
	step("the admin's consent", "UpdateCluster", &api.UpdateClusterRequest{SharesRequired: new(false)}, "", 1)
}

// Shares can be required only with autolock and a split unlock key. While they are required, the
// key cannot become whole and autolock cannot be turned off.
func TestRequiredSharesStay(t *testing.T) {
	w := newWorld(t)
	refused := func(method string, r proto.Message, code warden.Code, text string) {
		t.Helper()
		if _, err := call(t.Context(), w.Server, method, r); warden.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
			t.Errorf("%s(%v) = %v, want [%s] with %q", method, r, err, code, text)
		}
	}
	require := &api.UpdateClusterRequest{SharesRequired: new(true)}
	refused("UpdateCluster", require, warden.CodeInvalid, "while autolock is off")
	refused("UpdateCluster", &api.UpdateClusterRequest{SharesRequired: new(true), Autolock: new(true), UnlockRecipient: recipient(t)},
		warden.CodeInvalid, "while the unlock key is whole")
	first := splitKey(t)
	do[*api.ChangeReply](t, w.Server, "UpdateCluster",
		&api.UpdateClusterRequest{SharesRequired: new(true), Autolock: new(true), UnlockRecipient: first.UnlockRecipient, UnlockShares: first.UnlockShares})
	whole := &api.RotateUnlockKeyRequest{UnlockRecipient: recipient(t)}
	refused("RotateUnlockKey", whole, warden.CodeInvalid, "would be whole")
	refused("UpdateCluster", &api.UpdateClusterRequest{Autolock: new(false)}, warden.CodeInvalid, "autolock must stay on")
	do[*api.ChangeReply](t, w.Server, "RotateUnlockKey", splitKey(t))
	do[*api.ChangeReply](t, w.Server, "UpdateCluster", &api.UpdateClusterRequest{SharesRequired: new(false)})
	do[*api.ChangeReply](t, w.Server, "RotateUnlockKey", whole)
}
