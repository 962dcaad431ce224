package plane

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/internal/network/egress"
	"warden/network"
	"warden/network/names"
	"warden/test/testcluster"
	"warden/test/wire"
)

// known returns a reconciler that has the state up to index 1, and has set up nothing on the host.
func known(t *testing.T) *reconciler {
	rc := &reconciler{status: newStatus("1"), news: make(chan struct{}), attached: map[string]*attached{}}
	if err := rc.take(&api.NetworkSet{Index: 1, Settings: address}); err != nil {
		t.Fatal(err)
	}
	return rc
}

// TestABrokenStreamChangesNothing breaks a stream in the middle of a scope. Neither the first part
// nor a late final set may change the state.
func TestABrokenStreamChangesNothing(t *testing.T) {
	rc := known(t)
	_, take := rc.begin()
	if err := take(&api.NetworkSet{Scopes: []*api.NetworkScope{{Id: network.PortsScope("default"), Whole: true}}}); err != nil {
		t.Fatal(err)
	}
	_, next := rc.begin()
	if err := take(&api.NetworkSet{Index: 2}); warden.CodeOf(err) != warden.CodeUnavailable {
		t.Errorf("take() of the older stream = %v, want code %s", err, warden.CodeUnavailable)
	}
	if err := next(&api.NetworkSet{Index: 3}); err != nil || rc.state.Index != 3 || len(rc.state.Scopes) != 0 {
		t.Errorf("take() of the newer stream = %v, with index %d and scopes %v; want index 3 and none", err, rc.state.Index, rc.have())
	}
}

// TestNamesAfterALateClaim checks that DNS works if the state arrives before the reconciler can
// claim the host, for example while the previous process is exiting.
func TestNamesAfterALateClaim(t *testing.T) {
	wire.NeedRoot(t)
	t.Chdir(t.TempDir())
	rc := known(t)
	rc.logger = slog.New(slog.NewTextHandler(t.Output(), nil))
	err := rc.take(&api.NetworkSet{Index: 2, Scopes: []*api.NetworkScope{{Id: red, Index: 2, Whole: true, Network: &api.Network{Id: red, Name: "red", Internal: true},
		PutServices: []*api.ServiceEndpoint{{ServiceId: web, Name: "web", VirtualIp: "10.200.0.5"}}}}})
	defer rc.release()
	if err := errors.Join(err, rc.claim()); err != nil {
		t.Fatal(err)
	}
	defer rc.made.close()
	ns := wire.Space(t)
	if err := rc.made.names.Serve(&api.Task{Id: "t1", Spec: &api.TaskSpec{Network: &api.TaskNetwork{Networks: []*api.NetworkAttachment{{NetworkId: red}}}}}, ns); err != nil {
		t.Fatal(err)
	}
	testcluster.Until(t, "the task finds web", func() bool { return strings.Contains(lookup(ns, "web"), "10.200.0.5") })
}

// TestAttachForNobody checks that a cancelled attach connects nothing. The daemon cancels the call
// and detaches the task when the task ends, so a late connection would never be removed.
func TestAttachForNobody(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := known(t).attach(ctx, &api.Task{Id: "t1"}, wire.Space(t)); !errors.Is(err, context.Canceled) {
		t.Errorf("attach() for a caller that has gone = %v, want %v", err, context.Canceled)
	}
}

// TestAttachTheHost checks that attach rejects the host's own namespace. A task's namespace path
// contains a PID, which a host program may reuse after the task has ended.
func TestAttachTheHost(t *testing.T) {
	wire.NeedRoot(t)
	if err := known(t).attach(t.Context(), &api.Task{Id: "t1"}, "/proc/self/ns/net"); warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("attach(the network of the host) = %v, want code %s", err, warden.CodeInvalid)
	}
}

// TestTellHoldsUpNothing checks that tell sends without holding the lock, so that a stalled daemon
// does not block repairs.
func TestTellHoldsUpNothing(t *testing.T) {
	rc, sent := known(t), 0
	if err := rc.tell(func(*api.NetworkSet) error {
		if sent++; !rc.mu.TryLock() {
			t.Fatal("tell() holds the lock of the state while it sends")
		}
		rc.mu.Unlock()
		return nil
	}); err != nil || sent == 0 {
		t.Errorf("tell() = %v after %d sets", err, sent)
	}
}

// TestTunnelsDoNotWait checks that a dead tunnel process is restarted at once, even while the
// reconciler rests between checks of the host.
func TestTunnelsDoNotWait(t *testing.T) {
	wire.NeedRoot(t)
	defer func(d time.Duration) { restTime = d }(restTime)
	restTime = time.Hour
	t.Chdir(t.TempDir())
	rc := newReconciler("1", slog.New(slog.NewTextHandler(t.Output(), nil)))
	defer rc.close()
	if trouble := rc.status.trouble(); trouble != "" {
		t.Fatalf("the reconciler cannot work: %s", trouble)
	}
	_, take := rc.begin()
	err := take(&api.NetworkSet{Index: 1, Settings: address})
	if err == nil {
		rc.mu.Lock()
		err = rc.open()
		rc.mu.Unlock()
	}
	if err != nil {
		t.Fatal(err)
	}
	n := &node{Host: wire.Host{Netns: ownNetns}, c: &cluster{t: t}}
	for range 2 { // kill twice, because the reconciler's first check may cause the first restart
		n.kill("internal-tunnel")
	}
	if err := rc.remove(); err != nil {
		t.Error(err)
	}
}

// A second daemon takes over the host's network while the first daemon's process is replaced. The
// first daemon must then remove its own tunnel's socket, and keep that of the second daemon.
func TestRemoveAfterAnotherDaemonTookOver(t *testing.T) {
	wire.NeedRoot(t)
	first, second := t.TempDir(), t.TempDir()
	open := func(dir string) *reconciler {
		t.Chdir(dir)
		rc := unattended(t)
		give(t, rc, func(*api.NetworkSettings) {})
		testcluster.Await(t, time.Minute, rc.open) // The other tunnel may still have the UDP port.
		return rc
	}
	rc := open(first)
	if rc.made.tunnel.Kind() != "userspace" {
		t.Skip("needs a kernel without WireGuard, where a tunnel has a process")
	}
	rc.made.close()
	rc.made, rc.isOpen = nil, false // as in the daemon's next process
	rc.release()
	other := open(second)

	t.Chdir(first)
	if rc.look(); rc.made != nil {
		t.Fatal("both reconcilers have the host's network")
	}
	if err := rc.remove(); err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string]bool{first: false, second: true} {
		if _, err := os.Lstat(filepath.Join(dir, "wdf0")); (err == nil) != want {
			t.Errorf("Lstat(the tunnel's socket in %s) = %v, want a socket: %t", dir, err, want)
		}
	}

	t.Chdir(second)
	if err := other.remove(); err != nil {
		t.Fatal(err)
	}
	if rc.look(); rc.made != nil {
		t.Error("after remove, the reconciler has claimed the host's network again")
	}
}

func TestALateTaskSetsUpNothing(t *testing.T) {
	wire.NeedRoot(t)
	t.Chdir(t.TempDir())
	rc := unattended(t)
	give(t, rc, func(*api.NetworkSettings) {})
	if err := rc.remove(); err != nil {
		t.Fatal(err)
	}
	err := rc.attach(t.Context(), &api.Task{Id: "t1", Address: "10.192.1.2"}, wire.Space(t))
	if warden.CodeOf(err) != warden.CodeUnavailable || rc.opened() {
		t.Errorf("attach() after remove = %v, opened() = %t; want code %s and false", err, rc.opened(), warden.CodeUnavailable)
	}
}

// A node that has just moved may still have the egress list of its earlier zone.
func TestAttachWithTheSettingsOfAnotherZone(t *testing.T) {
	rc := known(t)
	rc.made = &made{}
	err := rc.attach(t.Context(), &api.Task{Id: "t1", Spec: &api.TaskSpec{Zone: "pci"}}, wire.Space(t))
	if warden.CodeOf(err) != warden.CodeUnavailable || !strings.Contains(err.Error(), "settings of zone pci") {
		t.Errorf("attach(a task of another zone) = %v, want code %s", err, warden.CodeUnavailable)
	}
}

func TestTheHintForABarredResolverOpensIt(t *testing.T) {
	for _, resolver := range []string{"192.0.2.53", "::ffff:192.0.2.53", "2001:db8::53", "fe80::1%eth0"} {
		file := filepath.Join(t.TempDir(), "resolv.conf")
		if err := os.WriteFile(file, []byte("nameserver "+resolver+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		rc := &reconciler{made: &made{names: names.NewConfined(names.Config{Resolvers: file})}}
		defer rc.made.names.Close()
		notesWith := func(entries ...string) []*api.NetworkFinding {
			t.Helper()
			list, err := egress.Change(nil, nil, entries)
			if err != nil {
				t.Fatal(err)
			}
			rc.state.Settings = &api.NetworkSettings{Zone: "pci", EgressListed: true, EgressAllowed: list}
			rc.made.names.Update(&rc.state, network.Delta{Settings: true})
			return rc.resolverNotes()
		}
		notes := notesWith("0.0.0.0/0:443")
		hint := regexp.MustCompile(`--egress-add '?([^' ]+)'? pci`).FindStringSubmatch(fmt.Sprint(notes))
		if hint == nil {
			t.Fatalf("resolverNotes() for %s = %v, want a hint", resolver, notes)
		}
		if notes := notesWith(hint[1]); notes != nil {
			t.Errorf("resolverNotes() with the entry %s = %v, want none", hint[1], notes)
		}
	}
}

// TestRemovalOvertakesABatch removes a peer between the sets of an update.
func TestRemovalOvertakesABatch(t *testing.T) {
	rc, peers := known(t), network.PeersScope(address.Zone)
	_, take := rc.begin()
	for _, set := range []*api.NetworkSet{
		{Index: 2, Scopes: []*api.NetworkScope{{Id: peers, Index: 2, PutPeers: []*api.NetworkPeer{{NodeId: "removed"}}}}},
		{Scopes: []*api.NetworkScope{{Id: peers, PutPeers: []*api.NetworkPeer{{NodeId: "new"}}}}},
		{Scopes: []*api.NetworkScope{{Id: peers, RemovePeers: []string{"removed"}}}},
	} {
		if err := take(set); err != nil {
			t.Fatal(err)
		}
	}
	if got := rc.state.Peers().Peers; len(got) != 0 || rc.state.Index != 2 || len(rc.delta.Peers) > 0 {
		t.Errorf("the node has the peers %v at index %d, and has not applied %v; want only the removal", got, rc.state.Index, rc.delta)
	}
}
