package state_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// Older managers store the new fields unchecked, and refuse the new value of an old field.
func TestReloadSettingsByApplyVersion(t *testing.T) {
	const invalid = warden.CodeInvalid
	command := func(words ...string) func(*api.ServiceSpec) {
		return func(s *api.ServiceSpec) { s.Task.ReloadCommand = words }
	}
	identity := func(way api.OnChange, signal string) func(*api.ServiceSpec) {
		return func(s *api.ServiceSpec) { s.Task.Identity = &api.TaskIdentity{OnChange: way, Signal: signal} }
	}
	for name, c := range map[string]struct {
		change func(*api.ServiceSpec)
		want   warden.Code
	}{
		"a shell line":      {command("CMD-SHELL", "nginx -s reload"), ""},
		"no form":           {command("nginx", "-s", "reload"), invalid},
		"no program":        {command("CMD"), invalid},
		"two shell lines":   {command("CMD-SHELL", "a", "b"), invalid},
		"a zero byte":       {command("CMD", "a\x00"), invalid},
		"a long command":    {command("CMD", strings.Repeat("x", 1<<16)), warden.CodeTooLarge},
		"a restart":         {identity(api.OnChange_ON_CHANGE_RESTART, ""), ""},
		"two ways":          {identity(api.OnChange_ON_CHANGE_RESTART, "SIGHUP"), invalid},
		"a missing command": {identity(api.OnChange_ON_CHANGE_COMMAND, ""), invalid},
		"a signal as a way": {identity(api.OnChange_ON_CHANGE_SIGNAL, "SIGHUP"), invalid},
		"an unknown way":    {identity(99, ""), invalid},
	} {
		for version, want := range map[uint32]warden.Code{warden.ReloadVersion - 1: "", warden.ReloadVersion: c.want} {
			s := storetest.Service("shop", "default")
			c.change(s.Spec)
			newWorldOf(t, version).wantCode(t, name, want, store.Put(s, 0))
		}
	}
	for version, want := range map[uint32]warden.Code{warden.ReloadVersion - 1: invalid, warden.ReloadVersion: ""} {
		w := newWorldOf(t, version)
		w.wantCode(t, "on-change=command of a secret", want, put(w.s.View().Service(w.web.Id), func(s *api.Service) {
			s.Spec.Task.ReloadCommand, s.Spec.Task.Secrets[0].OnChange = []string{"CMD", "true"}, api.OnChange_ON_CHANGE_COMMAND
		}))
	}
}

// The zone forbids the service's image, so a change fails if it counts as needing new tasks.
func TestOlderRulesDoNotCompareReloadCommands(t *testing.T) {
	for version, want := range map[uint32]warden.Code{warden.ReloadVersion - 1: "", warden.ReloadVersion: warden.CodeWrongZone} {
		w, s := newWorldOf(t, version), storetest.Service("shop", "default")
		w.ok(store.Put(s, 0))
		w.ok(put(w.s.View().Zone("default"), func(z *api.Zone) { z.TaskPolicy = &api.TaskPolicy{Images: []string{"docker.io/library/other"}} }))
		w.wantCode(t, "adding a reload command", want,
			put(w.s.View().Service(s.Id), func(s *api.Service) { s.Spec.Task.ReloadCommand = []string{"CMD", "true"} }))
	}
}
