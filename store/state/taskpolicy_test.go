package state_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// TestTaskPolicy checks that a zone's task policy applies to new services and placements. For an
// existing service it applies only to the settings that change.
func TestTaskPolicy(t *testing.T) {
	policy := func(w *world, p *api.TaskPolicy) ops {
		return ops{put(w.s.View().Zone("pci"), func(z *api.Zone) { z.TaskPolicy = p })}
	}
	ordinary := func(s *api.Service, add ...string) *api.Service {
		s.Spec.Task.Container = &api.Container{Confinement: api.Confinement_CONFINEMENT_ORDINARY, CapabilityAdd: add}
		return s
	}
	strict := &api.TaskPolicy{Confinement: api.Confinement_CONFINEMENT_STRICT}
	// narrowed creates a service, and then tightens the zone's policy so that the service violates
	// it.
	narrowed := func(w *world) *api.Service {
		w.ok(store.Put(ordinary(storetest.Service("new", "pci")), 0))
		w.ok(policy(w, strict)...)
		return w.s.View().ServiceByName("new")
	}
	for _, c := range []struct {
		name string
		code warden.Code // empty if the command must succeed
		text string
		make func(w *world) ops
	}{
		{"a further capability", warden.CodeWrongZone, "NET_ADMIN", func(*world) ops { return ops{store.Put(ordinary(storetest.Service("new", "pci"), "NET_ADMIN"), 0)} }},
		{"a further capability that is allowed", "", "", func(w *world) ops {
			w.ok(policy(w, &api.TaskPolicy{CapabilityAdd: []string{"NET_ADMIN"}})...)
			return ops{store.Put(ordinary(storetest.Service("new", "pci"), "NET_ADMIN"), 0)}
		}},
		{"… in another zone", warden.CodeWrongZone, "zone default", func(w *world) ops {
			w.ok(policy(w, &api.TaskPolicy{CapabilityAdd: []string{"NET_ADMIN"}})...)
			return ops{store.Put(ordinary(storetest.Service("new", "default"), "NET_ADMIN"), 0)}
		}},
		{"a path of its node", warden.CodeWrongZone, "/srv", func(*world) ops { return ops{store.Put(mounting(storetest.Service("new", "pci"), "/srv/a"), 0)} }},
		{"a path of its node that is allowed", "", "", func(w *world) ops {
			w.ok(policy(w, &api.TaskPolicy{BindMounts: []string{"/srv"}})...)
			return ops{store.Put(mounting(storetest.Service("new", "pci"), "/srv/a"), 0)}
		}},
		{"a policy with a path that is not clean", warden.CodeInvalid, "/srv/", func(w *world) ops { return policy(w, &api.TaskPolicy{BindMounts: []string{"/srv/"}}) }},
		{"ordinary confinement in a strict zone", warden.CodeWrongZone, "strict", func(w *world) ops {
			w.ok(policy(w, strict)...)
			return ops{store.Put(ordinary(storetest.Service("new", "pci")), 0)}
		}},
		{"a service that moves there", warden.CodeWrongZone, "strict", func(w *world) ops {
			s := ordinary(storetest.Service("new", "default"))
			w.ok(append(policy(w, strict), store.Put(s, 0))...)
			return ops{put(w.s.View().ServiceByName("new"), func(s *api.Service) { s.Spec.Task.Zone = "pci" })}
		}},
		{"a service that was there before gets new tasks", warden.CodeWrongZone, "strict", func(w *world) ops {
			return ops{put(narrowed(w), func(s *api.Service) { s.Spec.Task.Env = []string{"A=B"} })}
		}},
		{"… more tasks", warden.CodeWrongZone, "strict", func(w *world) ops { return ops{put(narrowed(w), func(s *api.Service) { s.Spec.Replicas++ })} }},
		{"… what needs no new tasks", "", "", func(w *world) ops {
			return ops{put(narrowed(w), func(s *api.Service) { s.Spec.Replicas, s.Spec.Task.StopGraceNs = 0, 1e9 })}
		}},
		{"… what the zone allows", "", "", func(w *world) ops {
			return ops{put(narrowed(w), func(s *api.Service) { s.Spec.Task.Container, s.Spec.Task.Env = nil, []string{"A=B"} })}
		}},
		{"… and its task is placed", warden.CodeWrongZone, "strict", func(w *world) ops {
			s := ordinary(storetest.Service("new", "pci"))
			w.ok(store.Put(s, 0))
			w.ok(policy(w, strict)...)
			task := storetest.Task(w.s.View().ServiceByName("new"), 1)
			return ops{store.Put(task, 0), store.Put(storetest.Placed(task, w.pci.Id), 1)}
		}},
		{"an image that is not allowed", warden.CodeWrongZone, `the image "host"`, func(w *world) ops {
			w.ok(policy(w, &api.TaskPolicy{Images: []string{"docker.io/*"}})...)
			return ops{store.Put(storetest.Service("new", "pci"), 0)}
		}},
		{"a pattern in another spelling", warden.CodeInvalid, "docker.io/library/nginx", func(w *world) ops { return policy(w, &api.TaskPolicy{Images: []string{"nginx"}}) }},
		{"a pattern with a tag", warden.CodeInvalid, "tag", func(w *world) ops { return policy(w, &api.TaskPolicy{Images: []string{"nginx:1"}}) }},
		{"a capability that does not exist", warden.CodeInvalid, "FLY", func(w *world) ops { return policy(w, &api.TaskPolicy{CapabilityAdd: []string{"FLY"}}) }},
		{"too many patterns", warden.CodeTooLarge, "256", func(w *world) ops {
			return policy(w, &api.TaskPolicy{Images: make([]string, warden.ZoneImagesMax+1)})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			if r := w.apply(c.make(w)...); r.Code != string(c.code) || !strings.Contains(r.Text, c.text) {
				t.Errorf("apply = [%s] %s, want [%s] %s", r.Code, r.Text, c.code, c.text)
			}
			storetest.CheckLaws(t, w.s.View())
		})
	}
}

// TestTaskPolicyOfOlderRules checks that the rules before warden.ContainersVersion have no task
// policies.
func TestTaskPolicyOfOlderRules(t *testing.T) {
	w := newWorldOf(t, 3)
	s := storetest.Service("new", "pci")
	s.Spec.Task.Container = &api.Container{CapabilityAdd: []string{"NET_ADMIN"}}
	w.ok(store.Put(s, 0))
	if r := w.apply(put(w.s.View().Zone("pci"), func(z *api.Zone) { z.TaskPolicy = &api.TaskPolicy{Images: []string{"host"}} })); r.Code != string(warden.CodeInvalid) {
		t.Errorf("older rules change what a zone allows: [%s] %s", r.Code, r.Text)
	}
}

// TestChrootIsStandard checks that zones allow SYS_CHROOT by default only when all managers agree,
// and that the edition of a service plays no part in the verdict.
func TestChrootIsStandard(t *testing.T) {
	for version, want := range map[uint32]warden.Code{warden.PrivilegesVersion - 1: warden.CodeWrongZone, warden.PrivilegesVersion: ""} {
		w := newWorldOf(t, version)
		s := storetest.Service("new", "pci")
		s.Spec.Task.Edition, s.Spec.Task.Container = warden.EditionsVersion, &api.Container{Confinement: api.Confinement_CONFINEMENT_ORDINARY}
		w.ok(store.Put(s, 0))
		r := w.apply(put(w.s.View().ServiceByName("new"), func(s *api.Service) { s.Spec.Task.Container.CapabilityAdd = []string{"SYS_CHROOT"} }))
		if r.Code != string(want) {
			t.Errorf("version %d: adding SYS_CHROOT = [%s] %s, want [%s]", version, r.Code, r.Text, want)
		}
	}
}

// mounting adds a bind mount of the host path source to the service, and returns s.
func mounting(s *api.Service, source string) *api.Service {
	s.Spec.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_BIND, Source: source, Target: "/data"}}
	return s
}
