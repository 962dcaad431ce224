package state_test

import (
	"bytes"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// container stores a started container without a restart policy.
func (w *world) container(name string, ports ...*api.PortConfig) *api.Service {
	s := storetest.Service(name, "default")
	s.Spec.Replicas, s.Spec.Run, s.Spec.Task.Restart, s.Spec.Task.Force = 1, &api.Run{}, api.RestartCondition_RESTART_NONE, 1
	if s.Spec.Ports = ports; len(ports) > 0 {
		s.Spec.Task.Network = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}
	}
	w.ok(store.Put(s, 0))
	return w.s.View().Service(s.Id)
}

// TestRunRules also shows that the rules wait for their apply version.
func TestRunRules(t *testing.T) {
	change := func(f func(*api.Service)) func(*world, *api.Service) *api.Operation {
		return func(_ *world, s *api.Service) *api.Operation { return put(s, f) }
	}
	place := func(w *world, s *api.Service) *api.Operation {
		return store.Put(storetest.Placed(storetest.Task(s, 1), w.worker.Id), 0)
	}
	placeAfter := func(f func(*api.Service)) func(*world, *api.Service) *api.Operation {
		return func(w *world, s *api.Service) *api.Operation {
			w.ok(put(s, f))
			return place(w, s)
		}
	}
	for name, c := range map[string]struct {
		op   func(*world, *api.Service) *api.Operation
		want warden.Code
	}{
		"two replicas":  {change(func(s *api.Service) { s.Spec.Replicas = 2 }), warden.CodeInvalid},
		"no Run":        {change(func(s *api.Service) { s.Spec.Run = nil }), warden.CodeInvalid},
		"a lower force": {change(func(s *api.Service) { s.Spec.Task.Force = 0 }), warden.CodeInvalid},
		"start-first": {change(func(s *api.Service) {
			s.Spec.Update = &api.UpdatePolicy{Order: api.UpdateOrder_UPDATE_ORDER_START_FIRST}
		}), warden.CodeInvalid},
		"a service gets a Run": {func(w *world, _ *api.Service) *api.Operation {
			return put(w.s.View().Service(w.web.Id), func(s *api.Service) { s.Spec.Replicas, s.Spec.Run = 1, &api.Run{} })
		}, warden.CodeInvalid},
		"an input where exec is forbidden": {func(w *world, s *api.Service) *api.Operation {
			w.ok(put(w.s.View().Zone("default"), func(z *api.Zone) { z.TaskPolicy = &api.TaskPolicy{ExecForbidden: true} }))
			return put(s, func(s *api.Service) { s.Spec.Task.Container = &api.Container{Stdin: api.Stdin_STDIN_ONCE} })
		}, warden.CodeWrongZone},
		"a rebalance": {func(w *world, s *api.Service) *api.Operation {
			w.ok(storetest.Advance(s, api.UpdateState_UPDATE_COMPLETED))
			return &api.Operation{Of: &api.Operation_Rebalance{Rebalance: &api.Rebalance{ServiceId: s.Id, Expect: s.Meta.Version}}}
		}, warden.CodeInvalid},
		"a task of a stopped container": {placeAfter(func(s *api.Service) { s.Spec.Run.Stopped = true }), warden.CodeConflict},
		"a task of an earlier start":    {placeAfter(func(s *api.Service) { s.Spec.Task.Force++ }), warden.CodeConflict},
		"a second task of one start": {func(w *world, s *api.Service) *api.Operation {
			w.ok(place(w, s))
			return place(w, s)
		}, warden.CodeConflict},
	} {
		for version, want := range map[uint32]warden.Code{warden.RunVersion - 1: "", warden.RunVersion: c.want} {
			w := newWorldOf(t, version)
			if r := w.apply(c.op(w, w.container("once"))); warden.Code(r.Code) != want {
				t.Errorf("version %d: %s = %q [%s], want [%s]", version, name, r.Text, r.Code, want)
			}
		}
	}
}

func TestPortsOfContainers(t *testing.T) {
	w := newWorld(t)
	onHost := func(published uint32) *api.PortConfig {
		p := storetest.Port(80, published)
		p.Mode = api.PublishMode_PUBLISH_HOST
		return p
	}
	first := w.container("first", onHost(warden.ChosenPortMin))
	if got := w.container("second", onHost(0)).Ports[0].Published; got == warden.ChosenPortMin {
		t.Errorf("the chosen port = %d, which another container has", got)
	}
	w.ok(put(first, func(s *api.Service) { s.Spec.Run.Stopped = true }))
	w.container("third", storetest.Port(80, warden.ChosenPortMin))
	if r := w.apply(put(w.s.View().Service(first.Id), func(s *api.Service) { s.Spec.Run.Stopped = false })); warden.Code(r.Code) != warden.CodeInUse {
		t.Errorf("starting a container whose port was taken = %q [%s], want [in-use]", r.Text, r.Code)
	}
}

func TestAuditNamesRemovedTask(t *testing.T) {
	for version, want := range map[uint32]bool{warden.RunVersion - 1: false, warden.RunVersion: true} {
		w := newWorldOf(t, version)
		w.ok(storetest.Report(w.running, api.TaskState_TASK_FAILED))
		c := storetest.Command(remove(w.s.View().Task(w.running.Id)))
		c.Action = "remove task"
		w.command(c)
		if lines := w.s.Audited(); len(lines) != 1 || bytes.Contains(lines[0], []byte(w.running.Id)) != want {
			t.Errorf("version %d: the records = %s, want one that names the task: %t", version, lines, want)
		}
	}
}
