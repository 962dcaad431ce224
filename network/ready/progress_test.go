package ready

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warden/api"
)

func tcpPorts(numbers ...uint32) (ports []*api.HostPort) {
	for _, n := range numbers {
		ports = append(ports, &api.HostPort{Protocol: api.Protocol_PROTOCOL_TCP, Port: n})
	}
	return ports
}

// TestProgress checks the reports for tasks with the published ports 80 and 443, polled once per
// second.
func TestProgress(t *testing.T) {
	const never = 1000
	for _, c := range []struct {
		name        string
		http, https int        // the second in which the program opens the port
		others      [][]uint32 // the silent ports of each ready task of the service
		othersEnd   int
		want        string
	}{
		{"both ports at once", 1, 1, nil, never, "1s ready"},
		{"no second port", 1, never, nil, never, "3s ready 443"},
		{"no second port, and a slow start", 20, never, nil, never, "5s waits 80 443; 20s waits 443; 22s ready 443"},
		{"the second port a moment later", 1, 2, nil, never, "2s ready"},
		{"the second port much later", 1, 90, nil, never, "3s ready 443; 90s ready"},
		{"the other tasks answer at the second port", 1, 90, [][]uint32{nil, nil}, never, "5s awaited 443; 90s ready"},
		{"these tasks end", 1, never, [][]uint32{nil}, 30, "5s awaited 443; 30s ready 443"},
		{"no task has a second port", 1, never, [][]uint32{{443}, {443}}, never, "3s ready 443"},
		{"only a leader has a second port", 1, never, [][]uint32{nil, {443}}, never, "3s ready 443"},
		{"no port", never, never, nil, never, "5s waits 80 443"},
	} {
		var others siblings
		others.put("stranger", &api.TaskEndpoint{ServiceId: "db", Ready: true})
		others.put("starting", &api.TaskEndpoint{ServiceId: "web"})
		for i, silent := range c.others {
			others.put(fmt.Sprint(i), &api.TaskEndpoint{ServiceId: "web", Ready: true, Silent: tcpPorts(silent...)})
		}
		p := newProgress("task", false)
		var reports []string
		for second := range 100 {
			if second == c.othersEnd {
				others.put("0", nil)
			}
			s := sight{listens: second >= min(c.http, c.https)}
			if second < c.http {
				s.silent = tcpPorts(80)
			}
			if second < c.https {
				s.silent = append(s.silent, tcpPorts(443)...)
			}
			if r := p.next(s, others.listenOnAny("web", false, s.silent), time.Duration(second)*time.Second); r != nil {
				reports = append(reports, fmt.Sprintf("%ds %s", second, textOf(r)))
			}
		}
		if got := strings.Join(reports, "; "); got != c.want {
			t.Errorf("%s: reports = %q, want %q", c.name, got, c.want)
		}
	}
}

func textOf(r *api.TaskReady) string {
	text := "waits"
	if r.GetReady() {
		text = "ready"
	} else if r.GetAwaited() {
		text = "awaited"
	}
	for _, p := range r.GetSilent() {
		text += fmt.Sprint(" ", p.GetPort())
	}
	return text
}

// TestUnpublishedPort checks that an unpublished port counts only for a task that is in a network,
// where other tasks can reach it.
func TestUnpublishedPort(t *testing.T) {
	path := newNamespace(t)
	open(t, path, "tcp", ":5432")
	for _, networks := range [][]*api.NetworkAttachment{nil, {{NetworkId: "back"}}} {
		w := New(func(*api.TaskReady) {})
		task := &api.Task{Id: "db", Address: "10.192.0.2", Spec: &api.TaskSpec{Network: &api.TaskNetwork{Networks: networks}}}
		ports := []*api.PortConfig{{Protocol: api.Protocol_PROTOCOL_TCP, Target: 80, Published: 1}, {Protocol: api.Protocol_PROTOCOL_TCP, Target: 80, Published: 2}}
		if err := w.Watch(task, ports, path); err != nil {
			t.Fatal(err)
		}
		if s := w.look(w.tasks["db"], goal{ports: ports}); s.listens != (networks != nil) || len(s.silent) != 1 {
			t.Errorf("with the networks %v, the task listens: %t, and is silent at %v", networks, s.listens, s.silent)
		}
		w.Close()
	}
}

// TestPortsThatComeAndGo checks that a program that keeps opening and closing a port becomes ready,
// and is polled less and less often. This matters because each report adds an entry to the
// managers' raft log.
func TestPortsThatComeAndGo(t *testing.T) {
	p := newProgress("task", false)
	looks := 0
	for age := time.Duration(0); age < time.Hour; age += p.pause(age) {
		p.next(sight{listens: true, silent: tcpPorts(21100, 21101)[:1+looks%2]}, false, age)
		looks++
	}
	if !p.ready || looks > 1000 {
		t.Errorf("after an hour, ready = %t with %d looks, want true with at most 1000", p.ready, looks)
	}
}
