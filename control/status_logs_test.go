package control_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
)

func TestStatusOfForwardedLogs(t *testing.T) {
	engine := worker("engine")
	engine.Description.Abilities = []*api.Ability{{Kind: warden.KindImage, UnusedLogDriver: "fluentd"}}
	engine.Description.ShortDisks = []*api.ShortDisk{{Path: "/var/lib/warden", SizeBytes: 1 << 30}}
	w := newWorld(t, engine)
	const unused = `log driver "fluentd" gets nothing`
	const withdrawn = "does not allow the destination: web"
	const full = "is not forwarded either. These nodes have a full disk: engine\n"
	says := func(want string) {
		t.Helper()
		r := do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{})
		all := strings.Join(append(r.Unwell, r.Notes...), "\n")
		for _, text := range []string{unused, withdrawn, full} {
			if got := strings.Contains(all, text); got != strings.Contains(want, text) {
				t.Errorf("status says\n%s\nwhich has %q: %t", all, text, got)
			}
		}
	}
	forward := func(destination string) {
		do[*api.ChangeReply](t, w.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: warden.DefaultZone, LogForward: &destination})
	}
	says(unused)
	forward("journald")
	do[*api.ChangeReply](t, w.Server, "CreateService", &api.CreateServiceRequest{Spec: &api.ServiceSpec{Name: "web",
		Task: &api.TaskSpec{Image: "nginx", LogForward: &api.LogForward{Destination: "journald"}}}})
	says(full)
	forward("")
	says(unused + withdrawn)
}
