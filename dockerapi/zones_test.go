package dockerapi

import (
	"strings"
	"testing"

	"warden/api"
	"warden/store/storetest"
)

func TestAForgottenZoneWarns(t *testing.T) {
	w := newWorld(t, storetest.Node("w1", &api.Token{Role: api.Role_ROLE_WORKER, Zone: "pci"}))
	for line, body := range map[string]string{
		"POST /services/create":   `{"Name":"NAME","TaskTemplate":{"ContainerSpec":{"Image":"127.0.0.1:5999/web"}}}`,
		"POST /containers/create": `{"Image":"127.0.0.1:5999/web"}`,
		"POST /networks/create":   `{"Name":"NAME"}`,
	} {
		for name, c := range map[string]*client{"forgotten": w.client, "meant": w.with(zoneHeader, "default")} {
			status, answer := c.call(line, strings.ReplaceAll(body, "NAME", name))
			if want := name == "forgotten"; status != 201 || strings.Contains(string(answer), "all workers are in zone pci") != want {
				t.Errorf("%s of %s = %d, %s, want 201 and a warning: %t", line, name, status, answer, want)
			}
		}
	}
}
