package control_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store/storetest"
)

// Status lists a stopped engine as a note. If a global service needs the engine on that node,
// Status lists it as a problem.
func TestStatusOfAStoppedEngine(t *testing.T) {
	for constraint, unwell := range map[string]bool{"node.hostname==box": true, "node.hostname!=box": false} {
		box, logs := worker("box"), storetest.Service("logs", "default")
		box.Description.Abilities = []*api.Ability{{Kind: warden.KindImage, Executor: "docker", Trouble: "the engine is down"}}
		logs.Spec.Mode, logs.Spec.Replicas = api.ServiceMode_SERVICE_MODE_GLOBAL, 0
		logs.Spec.Task.Image, logs.Spec.Task.Constraints = "collector", []string{constraint}
		r := do[*api.StatusReply](t, newWorld(t, box, logs).Server, "Status", &api.StatusRequest{})
		names := func(lines []string) bool { return strings.Contains(strings.Join(lines, "\n"), "the engine is down") }
		if names(r.Unwell) != unwell || names(r.Notes) == unwell {
			t.Errorf("with %s: Unwell = %q, Notes = %q, want the engine among the problems: %t", constraint, r.Unwell, r.Notes, unwell)
		}
	}
}
