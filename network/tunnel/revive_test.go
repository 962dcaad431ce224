package tunnel

import (
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden/network"
)

// userspace returns the engine of the host's first device.
func (h *host) userspace() *userspace {
	h.t.Helper()
	u, ok := h.devices[0].engine.(*userspace)
	if !ok {
		h.t.Skip("needs a kernel without WireGuard")
	}
	return u
}

// kill ends the process of the host's first device.
func (h *host) kill() {
	h.t.Helper()
	u := h.userspace()
	process := processOf(h, u.name)
	if process == 0 { // kill(2) with PID 0 would signal the whole process group
		h.t.Fatal("no process encrypts")
	}
	if err := unix.Kill(process, unix.SIGKILL); err != nil {
		h.t.Fatal(err)
	}
	<-u.dead
}

// TestNextProcessCalls checks that a restarted tunnel process contacts its peers, however late it
// learns of them. Otherwise the peers would keep using their sessions with the dead process for 15
// s.
func TestNextProcessCalls(t *testing.T) {
	const soon = 12 * time.Second // less than the 15 s for which a peer keeps a dead session
	for what, die := range map[string]func(a *host, hosts []*host){
		"it starts late": func(a *host, _ []*host) {
			a.kill()
			a.factory.dir = os.DevNull // no socket can be made there
			a.in(func() error {
				if a.Revive() == nil {
					a.t.Error("Revive() without a folder = nil, want an error")
				}
				return nil
			})
			a.factory.dir = a.dir
			for _, p := range a.peers {
				p.wake = p.wake.Add(-time.Minute)
			}
			a.in(a.Revive)
		},
		"it starts before the state is known": func(a *host, hosts []*host) {
			a.Close()
			a.begin()
			a.state = network.State{}
			a.kill()
			a.in(a.Revive)
			tell(hosts, 0)
		},
	} {
		t.Run(what, func(t *testing.T) {
			hosts := connected(t, 2)
			// normally b starts the handshake, because its number is higher
			a, b := hosts[0], hosts[1]
			die(a, hosts)
			if !speaks(b, a, soon) {
				t.Error("the peer does not reach the next process")
			}
		})
	}
}
