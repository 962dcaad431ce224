package taskspec_test

import (
	"testing"

	"warden"
	"warden/taskspec"
)

func TestLogLimitsAreBounded(t *testing.T) {
	for limits, want := range map[taskspec.LogLimits]warden.Code{
		{}: "", {FileBytes: 10_000, Files: 1}: "", {FileBytes: 10e9, Files: 100}: "",
		{FileBytes: 9_999}: warden.CodeInvalid, {FileBytes: -1}: warden.CodeInvalid, {FileBytes: 10e9 + 1}: warden.CodeInvalid, {Files: 101}: warden.CodeInvalid,
	} {
		s := taskspec.Spec{Program: taskspec.Program{Image: "nginx", Logs: limits}}
		if err := taskspec.Check(s); warden.CodeOf(err) != want {
			t.Errorf("Check(%+v) = %v, want %q", limits, err, want)
		}
		s.Placement = &taskspec.Placement{RestartKnown: true, ApplyVersion: warden.ProgramsVersion - 1}
		if err := taskspec.Check(s); err != nil {
			t.Errorf("Check(%+v) by the older rules = %v, want nil", limits, err)
		}
	}
}

// From HabitsVersion on, a service may publish PortsMax ports instead of FewPortsMax. So many ports
// limit its zones and, in ingress mode, its replicas.
func TestNumberOfPorts(t *testing.T) {
	const now, most = warden.HabitsVersion, warden.PortsMax
	for _, c := range []struct {
		version  uint32
		ports    int
		mode     string
		replicas uint64
		zones    []string
		want     warden.Code
	}{
		{now - 1, warden.FewPortsMax, taskspec.PortIngress, warden.ReplicasMax, nil, ""},
		{now - 1, warden.FewPortsMax + 1, taskspec.PortIngress, 1, nil, warden.CodeTooLarge},
		{now, warden.FewPortsMax, taskspec.PortIngress, warden.ReplicasMax, nil, ""},
		{now, most, taskspec.PortIngress, 64, []string{"a", "b"}, ""},
		{now, most + 1, taskspec.PortIngress, 1, nil, warden.CodeTooLarge},
		{now, most, taskspec.PortIngress, 65, nil, warden.CodeTooLarge},
		{now, most, taskspec.PortHost, 65, nil, ""},
		{now, most, taskspec.PortIngress, 1, []string{"a", "b", "c"}, warden.CodeTooLarge},
	} {
		e := taskspec.Endpoint{Network: taskspec.NetworkOwn, ModeKnown: true, Replicas: c.replicas, ApplyVersion: c.version}
		for i := range uint32(c.ports) {
			e.Ports = append(e.Ports, taskspec.Port{Protocol: "tcp", Target: i + 1, Published: i + 1, Mode: c.mode, Zones: c.zones})
		}
		if err := taskspec.CheckEndpoint(e); warden.CodeOf(err) != c.want {
			t.Errorf("CheckEndpoint(%+v) = %v, want %q", c, err, c.want)
		}
	}
}
