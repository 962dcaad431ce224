package ready

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/internal/netns"
	"warden/internal/network/ipv6"
)

var address6 = ipv6.OfTask(netip.MustParseAddr("10.192.0.2"))

// bothFamilies is like textOf, and adds what the report says about IPv6.
func bothFamilies(r *api.TaskReady) string {
	text := textOf(r)
	if r.GetIpv6() != nil {
		text += ", IPv6"
	}
	for _, p := range r.GetIpv6().GetSilent() {
		text += fmt.Sprint(" without ", p.GetPort())
	}
	for _, p := range r.GetOnlyIpv6() {
		text += fmt.Sprint(", only IPv6 at ", p.GetPort())
	}
	return text
}

// watchTask returns a function that watches a task in the namespace, and one that expects the next
// report.
func watchTask(t *testing.T, path string, task *api.Task) (watch func(netip.Addr, ...*api.PortConfig), want func(string)) {
	reports := make(chan string, 10)
	w := New(func(r *api.TaskReady) { reports <- bothFamilies(r) })
	t.Cleanup(w.Close)
	task.Id, task.Address = "web", "10.192.0.2"
	watch = func(a netip.Addr, ports ...*api.PortConfig) {
		t.Helper()
		if err := w.WatchWithIPv6(task, ports, path, a); err != nil {
			t.Fatal(err)
		}
	}
	want = func(want string) {
		t.Helper()
		select {
		case got := <-reports:
			if got != want {
				t.Fatalf("reported %q, want %q", got, want)
			}
		case <-time.After(30 * time.Second):
			t.Fatalf("nothing was reported, want %q", want)
		}
	}
	return watch, want
}

// TestFirstReportHasIPv6 checks the first report on a task that is known to be ready, as after a
// restart of the network process.
func TestFirstReportHasIPv6(t *testing.T) {
	for _, c := range []struct{ sockets, want string }{
		{" :80", "ready, IPv6"},
		{"4 0.0.0.0:80,6 [::]:80", "ready, IPv6"},
		{"4 0.0.0.0:80,6 [" + address6.String() + "]:80", "ready, IPv6"},
		{"4 0.0.0.0:80", "ready, IPv6 without 80"},
		{"4 0.0.0.0:80,6 [::1]:80", "ready, IPv6 without 80"},
		{"6 [::]:80", "ready 80, IPv6, only IPv6 at 80"},
	} {
		for _, protocol := range []api.Protocol{api.Protocol_PROTOCOL_TCP, api.Protocol_PROTOCOL_UDP} {
			t.Run(protocol.Word()+c.sockets, func(t *testing.T) {
				path := newNamespace(t)
				if err := netns.Do(path, exec.Command("ip", "address", "add", address6.String(), "dev", "lo", "nodad").Run); err != nil {
					t.Fatal(err)
				}
				for socket := range strings.SplitSeq(c.sockets, ",") {
					family, address, _ := strings.Cut(socket, " ")
					open(t, path, protocol.Word()+family, address)
				}
				watch, want := watchTask(t, path, &api.Task{Status: &api.TaskStatus{Ready: true}})
				watch(address6, &api.PortConfig{Protocol: protocol, Target: 80})
				want(c.want)
			})
		}
	}
}

// TestIPv6ComesAndGoes follows a running task through changes of its address and of its ports.
func TestIPv6ComesAndGoes(t *testing.T) {
	path := newNamespace(t)
	watch, want := watchTask(t, path, &api.Task{})
	http := &api.PortConfig{Protocol: api.Protocol_PROTOCOL_TCP, Target: 80}
	watch(address6, http)
	want("waits, IPv6") // enough for a task whose health check decides
	open(t, path, "tcp4", "0.0.0.0:80")
	want("ready, IPv6 without 80")
	watch(netip.Addr{}, http)
	want("ready")
	watch(address6, http)
	want("ready, IPv6 without 80")
	watch(address6)
	want("ready")
	var many []*api.PortConfig
	for port := range uint32(1000) {
		many = append(many, &api.PortConfig{Protocol: api.Protocol_PROTOCOL_UDP, Target: 10000 + port})
	}
	watch(address6, many...)
	want("ready, IPv6")
	watch(address6, http)
	want("ready, IPv6 without 80")
}

// TestReloadKeepsIPv4Clients checks a server that closes its IPv4 port for a moment while its task
// is polled only because of IPv6.
func TestReloadKeepsIPv4Clients(t *testing.T) {
	http := &api.PortConfig{Protocol: api.Protocol_PROTOCOL_TCP, Target: 80}
	t.Run("polling goes on", func(t *testing.T) {
		path := newNamespace(t)
		closeIPv4 := open(t, path, "tcp4", "0.0.0.0:80")
		watch, want := watchTask(t, path, &api.Task{})
		watch(address6, http)
		want("ready, IPv6 without 80")
		closeIPv4()
		open(t, path, "tcp6", "[::]:80")
		want("ready, IPv6")
	})
	t.Run("polling starts again", func(t *testing.T) {
		path := newNamespace(t)
		closeIPv4 := open(t, path, "tcp4", "0.0.0.0:80")
		watch, want := watchTask(t, path, &api.Task{})
		watch(netip.Addr{}, http)
		want("ready")
		closeIPv4()
		watch(address6, http)
		want("ready, IPv6 without 80")
	})
}

// TestUpdateWaitsForIPv6 checks when a new task is ready that opens its IPv4 port in second 1.
func TestUpdateWaitsForIPv6(t *testing.T) {
	const never = 1000
	for _, c := range []struct {
		name  string
		older *api.TaskIPv6
		opens int // the second in which the program opens the port over IPv6
		want  string
	}{
		{"both at once", &api.TaskIPv6{}, 1, "1s ready, IPv6"},
		{"IPv6 a little later", &api.TaskIPv6{}, 4, "4s ready, IPv6"},
		{"the new version has no IPv6", &api.TaskIPv6{}, never, "6s ready, IPv6 without 80"},
		{"no version has IPv6", &api.TaskIPv6{Silent: tcpPorts(80)}, never, "1s ready, IPv6 without 80"},
		{"the older task's node has no IPv6", nil, never, "1s ready, IPv6 without 80"},
	} {
		w, p, got := New(nil), newProgress("new", false), ""
		w.Know("older", &api.TaskEndpoint{ServiceId: "web", Ready: true, Ipv6: c.older})
		for second := 0; !p.ready; second++ {
			s := sight{listens: second > 0, ipv6: &api.TaskIPv6{}}
			if !s.listens {
				s.silent = tcpPorts(80)
			}
			if second < c.opens {
				s.ipv6.Silent = tcpPorts(80)
			}
			r := w.judge(&watched{service: "web"}, p, s, time.Duration(second)*time.Second)
			got = fmt.Sprintf("%ds %s", second, bothFamilies(r))
		}
		if got != c.want {
			t.Errorf("%s: first ready report = %q, want %q", c.name, got, c.want)
		}
	}
}
