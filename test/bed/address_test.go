package bed_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// ip runs ip(8) in the host, once for each line.
func ip(t *testing.T, h *bed.Host, lines ...string) {
	t.Helper()
	for _, line := range lines {
		if out, err := h.Run(append([]string{"ip"}, strings.Fields(line)...)...); err != nil {
			t.Fatalf("%s: ip %s: %v\n%s", h.Name, line, err, out)
		}
	}
}

// everywhere has the daemon listen at all addresses of its host, as it does by default.
var everywhere = bed.WithArgs("--listen", "0.0.0.0:2377")

// A new manager advertises an address that other hosts can reach, also if its host has a container
// bridge or only IPv6.
func TestAddressAtInit(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	h := b.Hosts([]string{"m1"}, everywhere)[0]
	ip(t, h, "link add docker0 type bridge", "addr add 172.17.0.1/16 dev docker0", "link set docker0 up")
	for given, reason := range map[string]string{
		"10.66.0.200":     "this host has no interface with the address 10.66.0.200:2377",
		"0.0.0.0":         "nobody can connect to 0.0.0.0",
		"224.0.0.1":       "nobody can connect to 224.0.0.1",
		"nowhere.invalid": "nowhere.invalid",
	} {
		_, stderr, code := h.Try("swarm", "init", "--advertise-addr", given)
		if code == 0 || !strings.Contains(stderr, reason) || !strings.Contains(stderr, "[invalid]") || !strings.Contains(stderr, "hint:") {
			t.Errorf("swarm init --advertise-addr %s = exit %d, want a refusal that says %q:\n%s", given, code, reason, stderr)
		}
	}
	check := func(when, want string, args ...string) {
		t.Helper()
		h.Ctl(append([]string{"swarm", "init"}, args...)...)
		if out := h.Ctl("swarm", "join-token", "worker"); !strings.Contains(out, " "+want+"\n") {
			t.Errorf("%s: join-token names another address than %s:\n%s", when, want, out)
		}
		h.Ctl("swarm", "leave", "--force")
	}
	check("a card and a bridge", h.IP+":2377")
	check("an interface given", h.IP+":2377", "--advertise-addr", "eth0")
	ip(t, h, "addr flush dev eth0", "addr add fd66::1/64 dev eth0 nodad")
	check("IPv6 only", "[fd66::1]:2377")
}

// move gives the host another address, as a lease of DHCP or another card would: connections of the
// old one break.
func move(t *testing.T, h *bed.Host, to string) {
	t.Helper()
	ip(t, h, "addr flush dev eth0", "addr add "+to+"/24 dev eth0")
	h.IP = to
}

// awaitAt waits until all n nodes are ready at h, and each manager's record says where it is.
func awaitAt(t *testing.T, b *bed.Bed, h *bed.Host, n int, managers ...*bed.Host) {
	t.Helper()
	b.AwaitReady(h, n)
	testcluster.Await(t, time.Minute, func() error {
		out, stderr, _ := h.Try("node", "ls", "--format", "{{.Hostname}} {{.Address}} {{.ManagerStatus}}")
		for _, m := range managers {
			if !strings.Contains(out, m.Name+" "+m.Address()+" Reachable") && !strings.Contains(out, m.Name+" "+m.Address()+" Leader") {
				return fmt.Errorf("manager %s is not known at %s:\n%s%s", m.Name, m.Address(), out, stderr)
			}
		}
		return nil
	})
}

// A manager adopts its host's new address without a command, while it runs or at its next start.
// All managers then advertise that address.
func TestManagerMoves(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	m, w := b.Cluster(3, 1, everywhere)
	move(t, m[2], "10.66.0.103")
	awaitAt(t, b, m[0], 4, m...)
	m[1].Stop() // so that the one that moved is needed, and the worker perhaps
	move(t, m[1], "10.66.0.102")
	// A call waits 10 s for a leader, and a connection to the old address takes 8 s to time out.
	testcluster.Await(t, limit, func() error {
		if _, stderr, code := m[0].Try("zone", "create", "pci"); code != 0 && !strings.Contains(stderr, "[exists]") {
			return errors.New(stderr)
		}
		return nil
	})
	m[1].Start()
	awaitAt(t, b, m[2], 4, m...)
	for _, h := range []*bed.Host{m[0], m[1], m[2]} {
		if out := h.Ctl("swarm", "join-token", "worker"); !strings.Contains(out, m[1].Address()) || !strings.Contains(out, m[2].Address()) {
			t.Errorf("%s: join-token names other addresses than %s and %s:\n%s", h.Name, m[1].Address(), m[2].Address(), out)
		}
		testcluster.Await(t, limit, func() error { // Status fails while the nodes reconnect.
			if out, stderr, code := h.Try("status"); code != 0 || !strings.Contains(out, h.Address()) {
				return fmt.Errorf("%s: status = exit %d, want 0 and its address %s:\n%s%s", h.Name, code, h.Address(), out, stderr)
			}
			return nil
		})
	}
	_ = w
}

// If all managers change their IP addresses, each node needs only `swarm reconnect` with the new
// address of one manager.
func TestAllManagersMove(t *testing.T) {
	t.Parallel()
	for _, managers := range []int{1, 3} {
		t.Run(fmt.Sprint(managers), func(t *testing.T) {
			t.Parallel()
			b := bed.New(t)
			m, w := b.Cluster(managers, 1, everywhere)
			for _, h := range m {
				h.Stop()
			}
			for i, h := range m {
				move(t, h, fmt.Sprintf("10.66.0.%d", 101+i))
				h.Start()
			}
			for i, h := range m[1:] {
				h.Ctl("swarm", "reconnect", m[i].IP)
			}
			awaitAt(t, b, m[0], managers, m...)
			// A manager shows as reachable a moment before it opens the door for nodes.
			testcluster.AwaitSuccess(t, w[0], "swarm", "reconnect", m[0].Address())
			awaitAt(t, b, m[0], managers+1, m...)
		})
	}
}

// TestNamedManagersMove: managers that are known by host names may all move at once: nodes find
// them again by themselves.
func TestNamedManagersMove(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	all := b.Hosts([]string{"m1", "m2", "m3", "w1"}, everywhere)
	m, names := all[:3], filepath.Join(b.Dir, "hosts")
	say := func() {
		var lines strings.Builder
		for _, h := range m {
			fmt.Fprintf(&lines, "%s %s.bed.example\n", h.IP, h.Name)
		}
		if err := os.WriteFile(names, []byte(lines.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	say()
	for _, h := range all {
		if out, err := h.Run("mount", "--bind", names, "/etc/hosts"); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	m[0].Ctl("swarm", "init", "--advertise-addr", "m1.bed.example")
	for _, h := range all[1:] {
		role := "manager"
		if h == all[3] {
			role = "worker"
		}
		h.Ctl("swarm", "join", "--token", m[0].Token(role), "--advertise-addr", h.Name+".bed.example", "m1.bed.example")
	}
	b.AwaitReady(m[0], 4)
	for i, h := range m { // stopped, so that nothing is known of before
		h.Stop()
		move(t, h, fmt.Sprintf("10.66.0.%d", 101+i))
	}
	say()
	for _, h := range m {
		h.Start()
	}
	b.AwaitReady(m[0], 4)
	if out := m[1].Ctl("swarm", "join-token", "worker"); !strings.Contains(out, "m2.bed.example:2377") {
		t.Errorf("join-token does not name managers by their names:\n%s", out)
	}
}
