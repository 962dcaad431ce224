package orchestrator_test

import (
	"testing"

	"warden/api"
)

func TestANodeWithAFullDiskGetsNoTask(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token, func(n *api.Node) { n.Description.ShortDisks = []*api.ShortDisk{{Path: "/data"}} })
	b.wantHosts(b.service("web", 1), "-")
}
