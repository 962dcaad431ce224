package api_test

import (
	"fmt"
	"strings"
	"testing"

	"warden"
	"warden/api"
)

// Each part of an allowance opens its own rule, for its own service, until it is withdrawn.
func TestAnAllowanceWidensOnePolicy(t *testing.T) {
	zone := &api.TaskPolicy{Confinement: api.Confinement_CONFINEMENT_STRICT, Images: []string{"host"}, SecretEnvForbidden: true}
	for _, c := range []struct {
		allowance *api.ProtectedService
		spec      *api.TaskSpec
	}{
		{&api.ProtectedService{OrdinaryConfinement: true},
			&api.TaskSpec{Container: &api.Container{Confinement: api.Confinement_CONFINEMENT_ORDINARY}}},
		{&api.ProtectedService{Capabilities: []string{"cap_sys_time"}},
			&api.TaskSpec{Container: &api.Container{CapabilityAdd: []string{"SYS_TIME"}}}},
		{&api.ProtectedService{Images: []string{"logs.test/agent"}}, &api.TaskSpec{Image: "logs.test/agent:1"}},
		{&api.ProtectedService{Images: []string{"*"}}, &api.TaskSpec{Image: "logs.test/any:1"}},
		{&api.ProtectedService{SecretEnv: true}, &api.TaskSpec{Secrets: []*api.SecretReference{{Env: "KEY"}}}},
		{&api.ProtectedService{LogDestinations: []string{"journald"}}, &api.TaskSpec{LogForward: &api.LogForward{Destination: "journald"}}},
		{&api.ProtectedService{BindMounts: []string{"/var/log"}},
			&api.TaskSpec{Mounts: []*api.Mount{{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/var/log/a"}}}},
	} {
		if c.allowance.Name = "agent"; c.spec.Image == "" {
			c.spec.Image = "host"
		}
		with, err := zone.Changed(&api.UpdateZoneRequest{Protect: c.allowance})
		if err != nil {
			t.Fatal(err)
		}
		without, _ := with.Changed(&api.UpdateZoneRequest{Protect: &api.ProtectedService{Name: "agent"}, Withdraw: c.allowance})
		for service, want := range map[string]string{
			"agent": "for this service alone: `wardenctl zone update --protect agent --",
			"other": "for every service of the zone: `wardenctl zone update --",
		} {
			if hint := warden.HintOf(without.CheckFor(service, warden.ApplyVersion, c.spec, nil)); !strings.Contains(hint, want) {
				t.Errorf("the hint for service %s = %q, want one with %q", service, hint, want)
			}
		}
		allows := func(p *api.TaskPolicy, service string) bool {
			return p.CheckFor(service, warden.ApplyVersion, c.spec, nil) == nil
		}
		if got := [3]bool{allows(with, "agent"), allows(with, "Agent"), allows(without, "agent")}; got != [3]bool{true} {
			t.Errorf("%v lets the service, another one, and the service after the withdrawal pass: %v, want only the first", c.allowance, got)
		}
	}
}

func TestLimitOfProtectedServices(t *testing.T) {
	var p *api.TaskPolicy
	for i := range warden.ProtectedServicesMax + 1 {
		var err error
		p, err = p.Changed(&api.UpdateZoneRequest{Protect: &api.ProtectedService{Name: fmt.Sprint("s", i)}})
		if (warden.CodeOf(err) == warden.CodeTooLarge) != (i == warden.ProtectedServicesMax) {
			t.Fatalf("protecting service %d = %v", i+1, err)
		}
	}
}
