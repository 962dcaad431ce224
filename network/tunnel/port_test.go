package tunnel

import (
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/network"
	"warden/test/testcluster"
)

// run runs a program in the host's network.
func (h *host) run(argv ...string) {
	h.t.Helper()
	testcluster.Need(h.t, argv[0])
	h.in(func() error {
		if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%v: %w: %s", argv, err, out)
		}
		return nil
	})
}

// occupy opens a UDP port, as another program on the host would.
func (h *host) occupy(port int) (c *net.UDPConn) {
	h.t.Helper()
	h.in(func() (err error) { c, err = net.ListenUDP("udp4", &net.UDPAddr{Port: port}); return err })
	h.t.Cleanup(func() { c.Close() })
	return c
}

// announced returns the ports of the host's keys.
func (h *host) announced() (ports []uint32) {
	for _, k := range h.Keys() {
		ports = append(ports, k.GetPort())
	}
	return ports
}

// age moves all timestamps on which a rotation waits into the past.
func (h *host) age(by time.Duration) {
	h.path.changed, h.looked = h.path.changed.Add(-by), time.Time{}
	for _, d := range h.devices {
		d.made, d.quiet = d.made.Add(-by), d.quiet.Add(-by)
		for _, c := range d.contacts {
			c.added = c.added.Add(-by)
		}
	}
}

// moveTo gives the cluster other ports with a new epoch.
func moveTo(hosts []*host, port uint32, epoch uint64) {
	for _, h := range hosts {
		h.dataPathPort = port
	}
	tell(hosts, epoch) // every node creates a key
	tell(hosts, epoch) // every node learns the new keys
}

// awaitWay waits until the traffic between two hosts takes a device in both directions.
func awaitWay(a, b *host, device string, epoch uint64) {
	a.t.Helper()
	testcluster.Until(a.t, "both nodes use "+device, func() bool {
		a.mend()
		b.mend()
		tell([]*host{a, b}, epoch)
		return a.Way(b.id()) == device && b.Way(a.id()) == device
	})
}

func TestMoveToOtherPorts(t *testing.T) {
	t.Parallel()
	// The second of the new ports is the port that is currently in use.
	const port = warden.TunnelPort - 1
	hosts := connected(t, 2)
	a, b := hosts[0], hosts[1]
	end := flow(a, b)
	moveTo(hosts, port, 1)
	awaitWay(a, b, devices[1], 1)
	if sent, came := end(); sent != came {
		t.Errorf("%d of %d datagrams were lost while the ports changed", sent-came, sent)
	}
	testcluster.Until(t, "the old key goes", func() bool { a.age(quietTime); a.mend(); return len(a.Keys()) == 1 })
	a.occupy(warden.TunnelPort)
	a.Close()
	a.begin()
	if got := a.announced(); !slices.Equal(got, []uint32{port}) {
		t.Errorf("the next process announces the ports %v, want %d", got, port)
	}
	a.state = network.State{}
	tell(hosts, 1)
	a.in(func() error {
		if notes := a.Notes(); len(notes) != 1 || !strings.Contains(notes[0].GetText(), "uses UDP port 51820") {
			t.Errorf("Notes() while a program has the second port = %v", notes)
		}
		return nil
	})
}

// TestConflict checks that a node whose tunnel port is taken announces no key, and so gets no tasks
// that would fail.
func TestConflict(t *testing.T) {
	t.Parallel()
	hosts := newHosts(t, 1)
	h := hosts[0]
	h.occupy(warden.TunnelPort)
	holds := func(when, trouble string, ports ...uint32) {
		t.Helper()
		h.in(func() error {
			if err := h.Conflict(); (err == nil) != (trouble == "") || err != nil && !strings.Contains(err.Error(), trouble) || !slices.Equal(h.announced(), ports) {
				t.Errorf("%s: Conflict() = %v with the ports %v, want %q and %v", when, err, h.announced(), trouble, ports)
			}
			return nil
		})
	}
	holds("before the cluster's ports are known", "")
	tell(hosts, 0)
	holds("with the default ports", "another program on this host uses UDP port 51820")
	h.in(func() error {
		if h.Open() == nil {
			t.Error("Open() with a taken port = nil, want an error")
		}
		return nil
	})
	moveTo(hosts, 4000, 1)
	holds("with other ports", "", 4000)
	h.open()
	holds("with a device", "", 4000)

	// A rotation cannot open the second port. The old tunnel keeps working until oldTime has
	// passed.
	h.occupy(4001)
	h.state.Settings.Epoch = 2
	h.in(func() error { _, _ = h.Apply(&h.state, network.Delta{Settings: true}); return h.Open() })
	holds("without the second port", "uses UDP port 4001", 4000)
	h.age(oldTime)
	h.in(func() error { _, _ = h.Mend(); return nil })
	if holds("after the old key's time", "", 4000); h.Keys()[0].GetEpoch() != 2 {
		t.Errorf("Keys() after the old key's time = %v, want one of epoch 2", h.Keys())
	}
}

// TestMoveToClosedPorts checks that a move to ports that a firewall blocks interrupts no traffic,
// and that the operator can undo the move.
func TestMoveToClosedPorts(t *testing.T) {
	t.Parallel()
	hosts := connected(t, 2)
	a, b := hosts[0], hosts[1]
	for _, h := range hosts {
		h.run("nft", "add table ip closed; add chain ip closed input { type filter hook input priority 0; }; add rule ip closed input udp dport 4000-4001 drop")
	}
	moveTo(hosts, 4000, 1)
	for _, h := range hosts {
		h.age(oldTime)
		h.mend()
	}
	if got := a.announced(); !slices.Equal(got, []uint32{warden.TunnelPort, 4001}) || !speaks(a, b, firstTime) {
		t.Fatalf("after the old key's time the node has the ports %v, want a tunnel on the old one", got)
	}
	if f := a.Stuck(); !strings.Contains(f.GetText(), b.id()) || !strings.Contains(f.GetHint(), "4000 and 4001") {
		t.Errorf("Stuck() = %v, want the peer and the new ports", f)
	}
	moveTo(hosts, 0, 2)
	awaitWay(a, b, devices[1], 2)
	if got := a.announced(); !slices.Equal(got, []uint32{warden.TunnelPort, warden.TunnelPort + 1}) || a.Stuck() != nil {
		t.Errorf("after the move back the node has the ports %v and finds %v", got, a.Stuck())
	}
}
