package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"warden/api"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/cmd/wardenctl/internal/ui"
)

// At a terminal, the command shows each step of a move. It ends after the last step, or when the
// node is down.
func TestNodeMovesAtATerminal(t *testing.T) {
	os.Unsetenv("TERM")
	for _, c := range []struct {
		name  string
		steps []func(*api.Node, *api.NodeState) // each is taken when the one before shows
		shows []string
		exit  int
	}{
		{"moves", []func(*api.Node, *api.NodeState){
			func(_ *api.Node, s *api.NodeState) { s.ZoneStep, s.ZoneTasks = api.ZoneStep_ZONE_STEP_DRAIN, 2 },
			func(_ *api.Node, s *api.NodeState) { s.ZoneStep, s.ZoneTasks = api.ZoneStep_ZONE_STEP_WIPE, 0 },
			func(n *api.Node, s *api.NodeState) {
				n.Zone, s.ZoneStep = "default", api.ZoneStep_ZONE_STEP_REISSUE
			},
			func(n *api.Node, _ *api.NodeState) { n.NextZone = "" },
		}, []string{"w1: moving to default\r", "w1: moving to default: draining, 2 tasks left", "w1: moving to default: wiping",
			"w1: re-issuing the certificate", "w1: in zone default"}, ui.ExitDone},
		{"is down", []func(*api.Node, *api.NodeState){
			func(_ *api.Node, s *api.NodeState) { s.Liveness = api.Liveness_LIVENESS_DOWN },
		}, []string{"w1: moving to default\r", "w1: moving to default: waits until the node is back",
			"error: waiting for node w1: moving to default: waits until the node is back [unavailable]"}, ui.ExitFailed},
		{"is sent elsewhere", []func(*api.Node, *api.NodeState){
			func(n *api.Node, _ *api.NodeState) { n.NextZone = "dmz" },
		}, []string{"w1: moving to default\r", "another command changed its zone meanwhile [conflict]"}, ui.ExitFailed},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := newFakeManager(clitest.Now)
			socket := t.TempDir() + "/s"
			stop, err := f.serve(socket)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(stop)
			taken := 0
			exit, screen := screenOf(t, t.Context(), func(soFar string) {
				if taken == len(c.steps) || !strings.Contains(soFar, c.shows[taken]) {
					return
				}
				f.mu.Lock()
				defer f.mu.Unlock()
				i, _ := f.find(api.Kind_KIND_NODE, "w1")
				n := api.Clone(f.objects[i].GetNode())
				k := slices.IndexFunc(f.states, func(s *api.NodeState) bool { return s.NodeId == n.Id })
				state := api.Clone(f.states[k])
				c.steps[taken](n, state)
				f.objects[i] = &api.Object{Of: &api.Object_Node{Node: n}}
				f.states = append(slices.Delete(slices.Clone(f.states), k, k+1), state)
				taken++
			}, "--host", "unix://"+socket, "node", "update", "--zone", "default", "w1")
			for _, want := range c.shows {
				if !strings.Contains(screen, want) {
					t.Errorf("the screen is %q, want %q", screen, want)
				}
			}
			if exit != c.exit {
				t.Errorf("node update = %d, want %d", exit, c.exit)
			}
		})
	}
}
