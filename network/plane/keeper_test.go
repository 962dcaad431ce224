package plane

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/network"
	"warden/test/wire"
)

// known returns a keeper that knows the state up to index 1, and has nothing on the host.
func known(t *testing.T) *keeper {
	k := &keeper{status: newStatus("1"), news: make(chan struct{}), attached: map[string]*attached{}}
	if err := k.take(&api.NetworkSet{Index: 1, Settings: address}); err != nil {
		t.Fatal(err)
	}
	return k
}

// A stream breaks in the middle of a scope. Neither its first part nor a late last part changes the state.
func TestABrokenStreamChangesNothing(t *testing.T) {
	k := known(t)
	_, take := k.begin()
	if err := take(&api.NetworkSet{Scopes: []*api.NetworkScope{{Id: network.PortsScope("default"), Whole: true}}}); err != nil {
		t.Fatal(err)
	}
	_, next := k.begin()
	if err := take(&api.NetworkSet{Index: 2}); warden.CodeOf(err) != warden.CodeUnavailable {
		t.Errorf("take() of the older stream = %v, want code %s", err, warden.CodeUnavailable)
	}
	if err := next(&api.NetworkSet{Index: 3}); err != nil || k.state.Index != 3 || len(k.state.Scopes) != 0 {
		t.Errorf("take() of the newer stream = %v, with index %d and scopes %v; want index 3 and none", err, k.state.Index, k.have())
	}
}

// The state comes before the keeper can take charge of the host, for example while the last process ends.
func TestNamesAfterALateClaim(t *testing.T) {
	wire.NeedRoot(t)
	t.Chdir(t.TempDir())
	k := known(t)
	k.logger = slog.New(slog.NewTextHandler(t.Output(), nil))
	err := k.take(&api.NetworkSet{Index: 2, Scopes: []*api.NetworkScope{{Id: red, Index: 2, Whole: true, Network: &api.Network{Id: red, Name: "red", Internal: true},
		PutServices: []*api.ServiceEndpoint{{ServiceId: web, Name: "web", VirtualIp: "10.200.0.5"}}}}})
	defer k.release()
	if err := errors.Join(err, k.claim()); err != nil {
		t.Fatal(err)
	}
	defer k.made.close()
	ns := wire.Space(t)
	if err := k.made.names.Serve(&api.Task{Id: "t1", Spec: &api.TaskSpec{Network: &api.TaskNetwork{Networks: []*api.NetworkAttachment{{NetworkId: red}}}}}, ns); err != nil {
		t.Fatal(err)
	}
	wire.Until(t, "the task finds web", func() bool { return strings.Contains(lookup(ns, "web"), "10.200.0.5") })
}

// TestAttachForNobody: the call for a task that ends meanwhile is cancelled, and the task is detached. What connected it afterwards would stay for good.
func TestAttachForNobody(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := known(t).attach(ctx, &api.Task{Id: "t1"}, wire.Space(t)); !errors.Is(err, context.Canceled) {
		t.Errorf("attach() for a caller that has gone = %v, want %v", err, context.Canceled)
	}
}

// TestAttachTheHost: the path of a namespace names a process. When it has ended, another one may have its number.
func TestAttachTheHost(t *testing.T) {
	wire.NeedRoot(t)
	if err := known(t).attach(t.Context(), &api.Task{Id: "t1"}, "/proc/self/ns/net"); warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("attach(the network of the host) = %v, want code %s", err, warden.CodeInvalid)
	}
}

// TestTellHoldsUpNothing: a daemon that takes nothing, because it is stopped for example, does not keep its node from repairs.
func TestTellHoldsUpNothing(t *testing.T) {
	k, sent := known(t), 0
	if err := k.tell(func(*api.NetworkSet) error {
		if sent++; !k.mu.TryLock() {
			t.Fatal("tell() holds the lock of the state while it sends")
		}
		k.mu.Unlock()
		return nil
	}); err != nil || sent == 0 {
		t.Errorf("tell() = %v after %d sets", err, sent)
	}
}

// TestTunnelsDoNotWait: the process of a tunnel that has ended is started again at once, however long the keeper rests after its last look at the host.
func TestTunnelsDoNotWait(t *testing.T) {
	wire.NeedRoot(t)
	defer func(d time.Duration) { restTime = d }(restTime)
	restTime = time.Hour
	t.Chdir(t.TempDir())
	k := newKeeper("1", slog.New(slog.NewTextHandler(t.Output(), nil)))
	defer k.close()
	if trouble := k.status.trouble(); trouble != "" {
		t.Fatalf("the keeper cannot work: %s", trouble)
	}
	_, take := k.begin()
	err := take(&api.NetworkSet{Index: 1, Settings: address})
	if err == nil {
		k.mu.Lock()
		err = k.open()
		k.mu.Unlock()
	}
	if err != nil {
		t.Fatal(err)
	}
	n := &node{Host: wire.Host{Netns: ownNetns}, c: &cluster{t: t}}
	for range 2 { // the first look may still be to come
		n.kill("internal-tunnel")
	}
	if err := k.remove(); err != nil {
		t.Error(err)
	}
}
