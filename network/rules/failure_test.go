package rules

import (
	"fmt"
	"strings"
	"testing"

	"warden/api"
)

// spoil adds an element that makes the kernel refuse every load and update of the filter.
func spoil(h *Host) (undo func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.elements.put(setVirtual, key{1}, value{spreads})
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.elements.del(setVirtual, key{1})
	}
}

// A refused transaction leaves the kernel's generation as it was, so the generation alone cannot
// show that the filter is current.
func TestMendRetriesARefusedChange(t *testing.T) {
	l := newLab(t, Config{unwatched: true})
	h := l.hosts["a"]
	mend := func(wantError bool) {
		t.Helper()
		if _, err := h.Mend(t.Context()); (err != nil) != wantError {
			t.Errorf("Mend() = %v, want an error: %t", err, wantError)
		}
	}
	for _, isNew := range []bool{false, true} {
		mend(false)
		h.elements.isNew, h.isLoaded = isNew, !isNew // as after new settings
		undo := spoil(h)
		if h.Taken([]*api.HostPort{{Protocol: api.Protocol_PROTOCOL_TCP, Port: 80}}) == nil && !isNew {
			t.Fatal("Taken() = nil, want the kernel's refusal")
		}
		mend(true)
		undo()
		mend(false)
		l.try("client", "tcp", "10.99.0.1:80", refused)
		if err := h.Taken(nil); err != nil {
			t.Fatal(err)
		}
		l.try("client", "tcp", "10.99.0.1:80", "b1 sees 10.99.0.100")
	}
}

func TestAGuardedNodeClosesAfterARefusedChange(t *testing.T) {
	l := newLab(t, Config{Signed: true, unwatched: true})
	h, ports := l.hosts["b"], map[string][]*api.PortConfig{"b1": {{Target: 8080}}}
	if err := h.SetPorts(ports); err != nil {
		t.Fatal(err)
	}
	l.try("client", "tcp", "10.99.0.2:80", "b1 sees 10.99.0.100")
	undo := spoil(h)
	if err := h.SetPorts(map[string][]*api.PortConfig{"b1": nil}); err == nil || !h.IsBehind() {
		t.Fatalf("SetPorts() = %v and IsBehind() = %t, want an error and true", err, h.IsBehind())
	}
	l.try("client", "tcp", "10.99.0.2:80", refused)
	undo()
	if err := h.SetPorts(ports); err != nil {
		t.Fatal(err)
	}
	if _, err := h.Mend(t.Context()); err != nil || h.IsBehind() {
		t.Fatalf("Mend() = %v and IsBehind() = %t, want nil and false", err, h.IsBehind())
	}
	l.try("client", "tcp", "10.99.0.2:80", "b1 sees 10.99.0.100")
}

func TestAGuardedNodeWithoutStateReplacesADeletedFilter(t *testing.T) {
	l := newLab(t, Config{Signed: true, unwatched: true, NoEgress: true}) // without a latch
	old := l.hosts["b"]
	if err := old.filter.remove(); err != nil {
		t.Fatal(err)
	}
	within(t, l.at["client"], func() error { return routeTo("10.192.2.2/32", "10.99.0.2") })
	l.try("client", "tcp", "10.192.2.2:8080", "b1 sees 10.99.0.100")
	h, err := New(old.cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	if behind, err := h.IsBehind(), h.ShutIfUnfiltered(); !behind || err != nil {
		t.Errorf("IsBehind() = %t and ShutIfUnfiltered() = %v, want true and nil", behind, err)
	}
	l.try("client", "tcp", "10.192.2.2:8080", silence)
}

func TestEveryNumberOfBackendsHasAChain(t *testing.T) {
	if got := sizeOf(1 << 24); got != spreads-1 {
		t.Errorf("sizeOf(1<<24) = %d, want the last class, %d", got, spreads-1)
	}
}

func TestMorePoolsThanOneMessageHolds(t *testing.T) {
	l := newLab(t, Config{})
	settings := api.Clone(l.states["a"].Settings)
	for i := range perMessage {
		settings.Pools = append(settings.Pools, fmt.Sprintf("172.%d.%d.0/25", 20+i/256, i%256))
	}
	l.take("a", &api.NetworkSet{Settings: settings})
	l.try("client", "tcp", "10.99.0.1:80", "b1 sees 10.99.0.100")
}

func TestATaskInheritsNoConnectionWithAnAddress(t *testing.T) {
	l := newLab(t, Config{})
	l.try("a1", "udp", "10.99.0.100:7000", "client sees 10.99.0.1")
	task := labTasks[0].Local
	address, _ := parse4(task.Address)
	for _, c := range []struct {
		id, netns string
		want      int
	}{{"a1", l.at["a1"], 1}, {"next", namespace(t), 0}} {
		task.TaskID = c.id
		if err := l.hosts["a"].Attach(task, c.netns); err != nil {
			t.Fatal(err)
		}
		within(t, l.at["a"], func() error {
			open, err := Openers()
			if got := open[to4(address)]; got != c.want {
				t.Errorf("after Attach(%s), the address has %d connections, want %d", c.id, got, c.want)
			}
			return err
		})
	}
}

func TestAFailedCutIsRepeated(t *testing.T) {
	l := newLab(t, Config{unwatched: true})
	h, task := l.hosts["a"], labTasks[0].Local
	address, _ := parse4(task.Address)
	wantOpen := func(when string, want int) {
		t.Helper()
		h.cutter.wait()
		within(t, l.at["a"], func() error {
			open, err := Openers()
			if got := open[to4(address)]; got != want {
				t.Errorf("%s, the address has %d connections, want %d", when, got, want)
			}
			return err
		})
	}
	mend := func() error {
		_, err := h.Mend(t.Context())
		h.cutter.wait()
		return err
	}
	// detachBadly detaches the task while the cutter cannot reach the kernel's table.
	detachBadly := func() {
		l.try("a1", "udp", "10.99.0.100:7000", "client sees 10.99.0.1")
		h.cutter.wait()
		h.cutter.netns = "/nowhere"
		must(t, h.Detach(task.TaskID))
		wantOpen("after a failed cut", 1)
		_ = mend()
		if err := mend(); err == nil || !strings.Contains(err.Error(), "ending the connections") {
			t.Errorf("Mend() after two failed cuts = %v, want that trouble", err)
		}
		h.cutter.netns = l.at["a"]
	}

	detachBadly()
	_ = mend()
	wantOpen("after the next check", 0)
	must(t, mend())

	must(t, h.Attach(task, l.at["a1"]))
	detachBadly()
	task.TaskID = "next"
	must(t, h.Attach(task, l.at["a1"]))
	wantOpen("when the next task has it", 0)
	l.try("a1", "udp", "10.99.0.100:7000", "client sees 10.99.0.1")
	_ = mend()
	wantOpen("when the next task has called", 1)
}

// A task ends while no network process runs, so nobody ends its connections.
func TestANewProcessCutsWhatAnEarlierOneLeft(t *testing.T) {
	l := newLab(t, Config{unwatched: true})
	l.try("b1", "udp", "10.99.0.100:7000", "client sees 10.99.0.2")
	l.try("b3", "udp", "10.99.0.100:7000", "client sees 10.99.0.2")
	stays, _ := parse4(labTasks[1].Address)
	ends, _ := parse4(labTasks[3].Address)
	old := l.hosts["b"]
	old.cutter.wait()
	link, err := old.rt.LinkByName(taskDevice(ends))
	must(t, err)
	must(t, old.rt.LinkDel(link))
	must(t, old.Close())

	h, err := New(old.cfg)
	must(t, err)
	defer h.Close()
	must(t, h.Apply(l.states["b"], l.states["b"].Everything(), l.ways))
	within(t, l.at["b"], func() error {
		open, err := Openers()
		if open[to4(stays)] != 1 || open[to4(ends)] != 0 {
			t.Errorf("Openers() = %v, want one connection of %s and none of %s", open, to4(stays), to4(ends))
		}
		return err
	})
}

// A cut of another node's task fails, and a new task gets the address before the repetition.
func TestARepeatedCutSparesTheNextTask(t *testing.T) {
	l := newLab(t, Config{unwatched: true})
	h := l.hosts["a"]
	address, _ := parse4("10.192.3.2")
	h.cutter.wait()
	h.cutter.netns = "/nowhere"
	l.take("a", &api.NetworkSet{Scopes: []*api.NetworkScope{{Id: red, RemoveTasks: []string{"c1"}}}})
	if h.cutter.wait(); !h.cutter.owes(address) {
		t.Fatal("the cut has not failed")
	}
	l.take("a", &api.NetworkSet{Scopes: []*api.NetworkScope{{Id: red, PutTasks: []*api.TaskEndpoint{{TaskId: "c2", Address: "10.192.3.2"}}}}})
	if h.cutter.wait(); h.cutter.owes(address) {
		t.Error("a repetition would end the connections of the new task")
	}
}
