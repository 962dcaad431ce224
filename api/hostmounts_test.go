package api_test

import (
	"cmp"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// TestHostMounts checks the allowances for the node's /sys and for mounts that propagate.
func TestHostMounts(t *testing.T) {
	const now, before = warden.HostMountsVersion, warden.HostMountsVersion - 1
	bind := api.MountType_MOUNT_TYPE_BIND
	for flag, c := range map[string]struct {
		mount   *api.Mount
		allow   *api.UpdateZoneRequest
		protect *api.ProtectedService
	}{
		"--host-sys allow": {&api.Mount{Type: bind, Source: "/sys", Target: "/sys", ReadOnly: true},
			&api.UpdateZoneRequest{HostSysAllowed: new(true)}, &api.ProtectedService{Name: "agent", HostSys: true}},
		"--mount-propagation allow": {&api.Mount{Type: bind, Source: "/sys", Target: "/host", Propagation: "rslave"},
			&api.UpdateZoneRequest{PropagationAllowed: new(true)}, &api.ProtectedService{Name: "agent", Propagation: true}},
	} {
		spec := &api.TaskSpec{Image: "app", Zone: "z", Restart: api.RestartCondition_RESTART_ANY, Mounts: []*api.Mount{c.mount}}
		valid := func(version uint32) bool {
			return taskspec.Check(spec.Values(version)) == nil && taskspec.CheckAsked(spec.Values(version), nil) == nil
		}
		if !valid(now) || valid(before) {
			t.Errorf("%v is valid: %t, and under older managers: %t; want true and false", c.mount, valid(now), valid(before))
		}
		old := cmp.Or(taskspec.Check(spec.Values(before)), taskspec.CheckAsked(spec.Values(before), nil))
		if !strings.Contains(warden.HintOf(old), "when all managers are upgraded") {
			t.Errorf("under older managers, %v gets the hint %q, want one that names the upgrade", c.mount, warden.HintOf(old))
		}
		zone := &api.TaskPolicy{BindMounts: []string{"/sys"}}
		allowed, _ := zone.Changed(c.allow)
		protected, _ := zone.Changed(&api.UpdateZoneRequest{Protect: c.protect})
		for name, err := range map[string]error{
			"a manager": zone.CheckAt(now, spec, nil), "a node": zone.Check(spec, nil),
			"another service": protected.CheckFor("web", now, spec, nil),
		} {
			if warden.CodeOf(err) != warden.CodeWrongZone || !strings.Contains(warden.HintOf(err), "zone update "+flag+" z") {
				t.Errorf("without %s, the check for %s = %v, want a refusal that names the flag", flag, name, err)
			}
		}
		for name, err := range map[string]error{
			"the zone's allowance": allowed.Check(spec, nil), "the service's allowance": protected.CheckFor("agent", now, spec, nil),
			"the same mount as before": zone.CheckAt(now, spec, spec), "the older rules": zone.CheckAt(before, spec, nil),
		} {
			if err != nil {
				t.Errorf("the check of %v with %s = %v, want nil", c.mount, name, err)
			}
		}
	}
	for _, m := range []*api.Mount{
		{Type: bind, Source: "/sys", Target: "/sys"}, {Type: bind, Source: "/srv", Target: "/sys", ReadOnly: true},
		{Type: bind, Source: "/sys", Target: "/sys", ReadOnly: true, WritableBelow: true},
	} {
		spec := &api.TaskSpec{Image: "app", Mounts: []*api.Mount{m}}
		if err := taskspec.Check(spec.Values(0)); err == nil || !strings.Contains(warden.HintOf(err), "/sys:/sys:ro") {
			t.Errorf("Check(%v) = %v, want a refusal with the form that works", m, err)
		}
	}
}

func TestHostSysAllowsOnlyItsOwnMount(t *testing.T) {
	with := func(target string) *api.TaskSpec {
		return &api.TaskSpec{Image: "app", Zone: "z", Restart: api.RestartCondition_RESTART_ANY, Templates: strings.Contains(target, "{{"),
			Mounts: []*api.Mount{{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/sys", Target: target, ReadOnly: true}}}
	}
	const now = warden.HostMountsVersion
	if hint := warden.HintOf((&api.TaskPolicy{}).CheckAt(now, with("/sys"), nil)); !strings.Contains(hint, "--host-sys") {
		t.Errorf("the hint in a zone without allowances = %q, want --host-sys", hint)
	}
	zone := &api.TaskPolicy{HostSysAllowed: true}
	if err := zone.CheckAt(now, with("/sys"), nil); err != nil {
		t.Errorf("CheckAt(/sys at /sys) = %v, want nil", err)
	}
	if err := zone.CheckAt(now, with("/host"), with("/sys")); warden.CodeOf(err) != warden.CodeWrongZone {
		t.Errorf("CheckAt(/sys moved to /host) = %v, want a refusal", err)
	}
	_, err := taskspec.Expand(with("/{{.Service.Name}}").Values(now), taskspec.Facts{ServiceName: "sys"})
	if err == nil || !strings.Contains(err.Error(), "target /sys") {
		t.Errorf("Expand(a target that becomes /sys) = %v, want a refusal", err)
	}
}
