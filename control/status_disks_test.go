package control_test

import (
	"testing"

	"warden/api"
)

func TestStatusOfAShortDisk(t *testing.T) {
	box := worker("box")
	box.Description.ShortDisks = []*api.ShortDisk{{Path: "/data"}}
	r := do[*api.StatusReply](t, newWorld(t, box).Server, "Status", &api.StatusRequest{})
	wantText(t, "the problems", r.Unwell, `the disk of "/data" is full`)
}
