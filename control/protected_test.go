package control_test

import (
	"fmt"
	"strings"
	"testing"

	"warden/api"
	"warden/store/storetest"
)

func TestProtectingARunningServiceAsksForNewTasks(t *testing.T) {
	node, agent := linked("own", 1), storetest.Service("agent", "default")
	agent.Author = "uid:0"
	w := newWorld(t, append(serving(agent, api.NetworkMode_NETWORK_MODE_OWN, nil, node), node)...)
	for _, c := range []struct {
		protect *api.ProtectedService
		want    bool
	}{
		{&api.ProtectedService{Name: "later"}, false},
		{&api.ProtectedService{Name: "agent"}, true},
		{&api.ProtectedService{Name: "agent", HostNetwork: true}, false},
	} {
		warnings := do[*api.ChangeReply](t, w.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: "default", Protect: c.protect}).Warnings
		if strings.Contains(fmt.Sprint(warnings), "service update --force") != c.want {
			t.Errorf("protecting %v warns %q, want a request for new tasks: %t", c.protect, warnings, c.want)
		}
	}
}
