package dispatcher

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

func tcpPorts(first, n uint32) (ports []*api.HostPort) {
	for i := range n {
		ports = append(ports, &api.HostPort{Protocol: api.Protocol_PROTOCOL_TCP, Port: first + i})
	}
	return ports
}

// A node chooses neither whether a task has exposed ports, nor more than the limit, nor new ones.
func TestExposedPortsAreBounded(t *testing.T) {
	asks := &api.TaskSpec{Container: &api.Container{ReportExposed: true}}
	for _, c := range []struct {
		what                         string
		spec                         *api.TaskSpec
		stored, told, reported, want []*api.HostPort
	}{
		{"not asked for", nil, nil, nil, tcpPorts(80, 1), nil},
		{"too many", asks, nil, nil, tcpPorts(1, warden.FewPortsMax+1), tcpPorts(1, warden.FewPortsMax)},
		{"invalid", asks, nil, nil, append(tcpPorts(65535, 2), &api.HostPort{Port: 80}), tcpPorts(65535, 1)},
		{"left out", asks, tcpPorts(80, 1), nil, nil, tcpPorts(80, 1)},
		{"changed", asks, nil, tcpPorts(80, 1), tcpPorts(22, 1), tcpPorts(80, 1)},
	} {
		report := func(ports []*api.HostPort) *api.TaskReport {
			return &api.TaskReport{Status: &api.TaskStatus{Exposed: ports}}
		}
		got := cutReport(withExposed(report(c.reported), &api.Task{Spec: c.spec, Status: report(c.stored).Status}, report(c.told)))
		if !proto.Equal(got, report(c.want)) {
			t.Errorf("ports that are %s give %v, want %v", c.what, got, c.want)
		}
	}
}

func TestTheLargestReportsFitIntoCommands(t *testing.T) {
	queue, text, ports := newReports(), strings.Repeat("x", reportTextMax), tcpPorts(60000, warden.FewPortsMax)
	for range reportBatchMax {
		queue.add(warden.NewID(), &api.TaskReport{TaskId: warden.NewID(), Status: &api.TaskStatus{Message: text, Error: text, Silent: ports, Exposed: ports}})
	}
	for left := reportBatchMax; left > 0; {
		batch, size := queue.take(), 0
		for _, r := range batch {
			size += proto.Size(r)
		}
		if left -= len(batch); size == 0 || size > warden.CommandBytes {
			t.Fatalf("a batch of %d reports has %d bytes, want 1 to %d", len(batch), size, warden.CommandBytes)
		}
	}
}

func TestImageCommandIsBoundedAndStays(t *testing.T) {
	long := &api.TaskStatus{ImageCommand: make([]string, 1000)}
	first := cutReport(&api.TaskReport{Status: long}).Status
	if got := imageCommand(nil, first, long); len(got) != 17 {
		t.Errorf("imageCommand(a cut report, a later one) has %d words, want 17", len(got))
	}
}
