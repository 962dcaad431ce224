package dispatcher

import (
	"testing"

	"warden/api"
)

func TestIPv6IsReported(t *testing.T) {
	https := &api.HostPort{Protocol: api.Protocol_PROTOCOL_TCP, Port: 443}
	status := func(state api.TaskState, ipv6 *api.TaskIPv6) *api.TaskStatus {
		return &api.TaskStatus{State: state, Ipv6: ipv6}
	}
	const runs = api.TaskState_TASK_RUNNING
	said := status(runs, &api.TaskIPv6{Silent: []*api.HostPort{https, https, {Port: 80}}})
	cut := cutReport(&api.TaskReport{Status: said})
	if got := cut.Status.GetIpv6().GetSilent(); len(got) != 1 || !https.In(got) {
		t.Errorf("cutReport() has the silent IPv6 ports %v, want 443/tcp", got)
	}
	if got := cutReport(&api.TaskReport{Status: status(api.TaskState_TASK_FAILED, said.Ipv6)}); got.Status.Ipv6 != nil {
		t.Errorf("cutReport(a failed task) = %v, want no IPv6", got)
	}
	all := []*api.TaskStatus{status(runs, nil), status(runs, &api.TaskIPv6{}), said}
	for i, next := range all {
		for j, last := range all {
			if got := isNews(next, last); got != (i != j) {
				t.Errorf("isNews(%v, %v) = %t", next, last, got)
			}
		}
	}
}
