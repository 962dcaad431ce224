package main

import (
	"testing"
	"time"

	"warden/api"
)

// TestAwaitSilentPorts: a ready task is up although some of its ports are silent. If all are, it is
// up only with a health check.
func TestAwaitSilentPorts(t *testing.T) {
	const tcp = api.Protocol_PROTOCOL_TCP
	http, https := &api.HostPort{Protocol: tcp, Port: 80}, &api.HostPort{Protocol: tcp, Port: 443}
	for _, c := range []struct {
		status *api.TaskStatus
		up     bool
	}{
		{&api.TaskStatus{Ready: true, Silent: []*api.HostPort{https}}, true},
		{&api.TaskStatus{Silent: []*api.HostPort{https}}, false},
		{&api.TaskStatus{Ready: true, Silent: []*api.HostPort{http, https}}, false},
		{&api.TaskStatus{Ready: true, Silent: []*api.HostPort{http, https}, Health: api.Health_HEALTH_HEALTHY}, true},
	} {
		c.status.State, c.status.Error = api.TaskState_TASK_RUNNING, api.SilenceText(c.status.Silent)
		task := &api.Task{Id: "a", ServiceId: "svc", Slot: 1, Address: "10.192.0.2", DesiredState: api.TaskState_TASK_RUNNING, Status: c.status, Spec: &api.TaskSpec{Image: "host"}}
		s := &api.Service{Id: "svc", Spec: &api.ServiceSpec{Name: "web", Replicas: 1, Task: task.Spec}, Ports: []*api.PortConfig{{Protocol: tcp, Target: 80}, {Protocol: tcp, Target: 443}}}
		w := watch{seen: map[string]time.Time{"a": testNow.Add(-time.Minute)}}
		if o := w.look(s, listedAs(t, s, task), testNow); o.converged() != c.up || o.deaf == c.up || len(o.silent) > 0 != c.up {
			t.Errorf("look(%v): converged %t, deaf %t, silent %v; want it up: %t", c.status, o.converged(), o.deaf, o.silent, c.up)
		}
	}
}
