package control_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
)

// While older managers remain, a short disk does not affect where tasks run, so status must not say
// that it does.
func TestStatusOfAShortDisk(t *testing.T) {
	for version, want := range map[uint32]bool{warden.DisksVersion - 1: false, warden.DisksVersion: true} {
		box := worker("box")
		box.Description.ShortDisks = []*api.ShortDisk{{Path: "/data"}}
		r := do[*api.StatusReply](t, newWorldOf(t, version, box).Server, "Status", &api.StatusRequest{})
		if got := strings.Contains(strings.Join(r.Unwell, "\n"), `the disk of "/data" is full`); got != want {
			t.Errorf("at apply version %d, Unwell = %q, want the disk in it: %t", version, r.Unwell, want)
		}
	}
}
