package signer

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
)

// A new charter still allows the backups of volumes. It names the moves that it leaves out.
func TestSuccessorKeepsTheRecipientsOfBackups(t *testing.T) {
	g := guardtest.New(t, "pci")
	g.Sign(func(d *guard.Draft) {
		d.AddVolume(&api.VolumeLine{Volume: "data", Recipients: []string{"age1recipient"}})
		d.AddVolume(&api.VolumeLine{Volume: "data", From: "w1", To: "w2", ExpiresNs: 1})
	})
	_, z := folderOf(t, g)
	d, leftOut, err := z.Successor(g.Charter.Rules())
	if err != nil || len(leftOut) != 1 {
		t.Fatalf("Successor() leaves out %v, with the error %v; want only the move", leftOut, err)
	}
	wantText(t, leftOut[0].Error(), "one move of volume data")
	var entry api.CharterEntry
	if err := proto.Unmarshal(must(d.Propose(time.Now())).Entry.Body, &entry); err != nil {
		t.Fatal(err)
	}
	if lines := entry.GetAdd().GetVolumes(); len(lines) != 1 || len(lines[0].Recipients) != 1 {
		t.Errorf("the new charter has the lines %v, want only the backup", lines)
	}
}
