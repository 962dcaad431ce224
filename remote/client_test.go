package remote

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"warden"
	"warden/api"
	"warden/ca"
)

func TestASilentOrDeadManagerIsPassedAndTheAnswerRemembered(t *testing.T) {
	c := newCluster(t)
	dead, live := c.start(ca.RoleManager), c.start(ca.RoleManager)
	dead.server.Stop()
	f := c.login(func(s *Context) { s.Last = silent(t); s.Addresses = []string{s.Last} })
	if got, _, err := command(t.Context(), f, "a"); got != live.address || err != nil {
		t.Fatalf("command = %s, %v, want %s", got, err, live.address)
	}
	if got := must(f.Read("a")).Endpoints(); len(got) != 3 || got[0] != live.address {
		t.Errorf("Endpoints() = %v, want three, and %s first", got, live.address)
	}
	live.server.Stop()
	_, _, err := command(t.Context(), c.login(nil), "a")
	if warden.CodeOf(err) != warden.CodeUnavailable || !strings.Contains(err.Error(), dead.address) || !strings.Contains(err.Error(), live.address) {
		t.Errorf("command without managers = %v, want [unavailable] with both addresses", err)
	}
	if hint := warden.HintOf(err); !strings.Contains(hint, "operator invite") {
		t.Errorf("the hint = %q, want the way out for a context whose managers are all gone", hint)
	}
}

// The address of the login leads to a manager that is not in the context's list. That may be a new
// manager behind a load balancer, or a removed manager whose issuing CA is still trusted.
func TestOnlyAStaleListAdmitsAnUnlistedManager(t *testing.T) {
	c := newCluster(t)
	c.start(ca.RoleManager).server.Stop()
	f := c.login(nil)
	unlisted := c.start(ca.RoleManager)
	typed := strings.Replace(unlisted.address, "127.0.0.1", "[::ffff:127.0.0.1]", 1)
	must(f.update(t.Context(), "a", "key", func(s *Context) bool { s.Addresses = []string{typed}; return true }))
	_, _, err := command(t.Context(), f, "a")
	c.with(func() {
		if warden.CodeOf(err) != warden.CodeWrongKey || unlisted.proofs > 0 {
			t.Errorf("command with a fresh list = %v after %d proofs, want [wrong-key] and none", err, unlisted.proofs)
		}
	})
	must(f.update(t.Context(), "a", "key", func(s *Context) bool { s.Listed = s.Listed.Add(-warden.PinStale); return true }))
	if got, _, err := command(t.Context(), f, "a"); got != typed || err != nil {
		t.Fatalf("command = %s, %v, want %s", got, err, typed)
	}
	if got := must(f.Read("a")).Endpoints(); len(got) != 3 || got[0] != typed {
		t.Errorf("Endpoints() = %v, want %s and both managers", got, typed)
	}
}

func TestALoadBalancerThatChoosesANewManagerIsAskedAgain(t *testing.T) {
	c := newCluster(t)
	known, balancer := c.start(ca.RoleManager), must(net.Listen("tcp", "127.0.0.1:0"))
	f := c.login(func(s *Context) { s.Addresses, s.Managers.Managers[0].Address = []string{balancer.Addr().String()}, "" })
	added := c.start(ca.RoleManager)
	var copying sync.WaitGroup
	defer copying.Wait()
	defer balancer.Close()
	copying.Go(func() {
		for _, m := range []*manager{added, known} {
			front, err := balancer.Accept()
			if err != nil {
				return
			}
			back := must(net.Dial("tcp", m.address))
			copying.Go(func() { io.Copy(front, back); front.Close() })
			copying.Go(func() { io.Copy(back, front); back.Close() })
		}
	})
	if _, _, err := command(t.Context(), f, "a"); err != nil {
		t.Errorf("command = %v, want the answer of the known manager", err)
	}
}

func TestOnlyAManagerOfTheClusterSeesTheKey(t *testing.T) {
	c, other := newCluster(t), newCluster(t)
	worker, foreign := c.start(ca.RoleWorker), other.start(ca.RoleManager)
	other.login(nil)
	_, _, err := command(t.Context(), c.login(func(s *Context) { s.Addresses = []string{foreign.address} }), "a")
	if warden.CodeOf(err) != warden.CodeWrongRole || worker.proofs+foreign.proofs > 0 {
		t.Errorf("command = %v after %d proofs, want [wrong-role] and none", err, worker.proofs+foreign.proofs)
	}
}

func TestARefusedKeyIsPresentedOnce(t *testing.T) {
	c := newCluster(t)
	a, b := c.start(ca.RoleManager), c.start(ca.RoleManager)
	f := c.login(nil)
	c.login(nil) // The cluster has another key now.
	_, _, err := command(t.Context(), f, "a")
	c.with(func() {
		if warden.CodeOf(err) != warden.CodeDenied || a.proofs+b.proofs != 1 {
			t.Errorf("command = %v after %d proofs, want [denied] after one", err, a.proofs+b.proofs)
		}
	})
}

func TestAManagerThatKnowsNoLeaderIsTheLastChoice(t *testing.T) {
	c := newCluster(t)
	cutOff, other := c.start(ca.RoleManager), c.start(ca.RoleManager)
	cutOff.noLeader = true
	if got, _, err := command(t.Context(), c.login(nil), "a"); got != other.address || err != nil {
		t.Errorf("command = %s, %v, want %s", got, err, other.address)
	}
	other.server.Stop()
	if got, _, err := command(t.Context(), c.login(nil), "a"); got != cutOff.address || err != nil {
		t.Errorf("command without the other manager = %s, %v, want %s", got, err, cutOff.address)
	}
}

func TestACallMovesFromAManagerWithoutLeader(t *testing.T) {
	c := newCluster(t)
	cutOff, other := c.start(ca.RoleManager), c.start(ca.RoleManager)
	// A busy machine may let either manager win the race, so the winner becomes the one cut off.
	open := func() api.ControlClient {
		c.with(func() { cutOff.trouble, other.trouble, c.requests = nil, nil, nil })
		client := must(c.login(nil).Open("a"))
		t.Cleanup(func() { client.Close() })
		if must(client.Connect(t.Context())).NodeId != cutOff.id {
			cutOff, other = other, cutOff
		}
		c.with(func() { cutOff.trouble = warden.Errorf(warden.CodeNoLeader, "", "no leader") })
		return api.NewControlClient(client)
	}
	_, err := open().RemoveService(t.Context(), &api.ReferenceRequest{})
	if n := len(c.requests); err != nil || n < 2 || c.requests[0] != c.requests[n-1] {
		t.Errorf("RemoveService = %v with the request IDs %q, want success with one ID repeated", err, c.requests)
	}
	if _, err := must(open().Browse(t.Context(), &api.BrowseRequest{})).Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("Browse = %v, want the empty list of the other manager", err)
	}
	if _, err := must(open().Events(t.Context(), &api.EventsRequest{})).Recv(); warden.CodeOf(api.FromError(err)) != warden.CodeNoLeader {
		t.Errorf("Events = %v, want the error, because another manager's stream would have a gap", err)
	}
}

func TestAContextAsksDiscoveryWhenNoKnownManagerAnswers(t *testing.T) {
	c := newCluster(t)
	m, stranger := c.start(ca.RoleManager), newCluster(t).start(ca.RoleManager)
	file := filepath.Join(t.TempDir(), "managers")
	if err := os.WriteFile(file, []byte(stranger.address+"\n"+silent(t)+"\n"+m.address), 0o600); err != nil {
		t.Fatal(err)
	}
	f := c.login(func(stored *Context) {
		stored.Managers.Managers[0].Address, stored.Discovery = "127.0.0.1:1", []string{"file://" + file}
	})
	for range 2 { // The second command needs no discovery.
		if address, _, err := command(t.Context(), f, "a"); address != m.address {
			t.Fatalf("command = %q, %v, want %s", address, err, m.address)
		}
		os.Remove(file)
	}
	if stored := must(f.Read("a")); len(stored.Addresses) > 0 || stranger.proofs > 0 {
		t.Errorf("the context keeps the addresses %q, and a stranger has seen %d proofs, want none", stored.Addresses, stranger.proofs)
	}
}

func TestRequireKeepsCallsFromAManager(t *testing.T) {
	c := newCluster(t)
	unfit := []string{c.start(ca.RoleManager).id}
	fit := c.start(ca.RoleManager)
	folder, refusal := c.login(nil), warden.Errorf(warden.CodeUnsupported, "", "too old")
	call := func() (address string, err error) {
		client := must(folder.Open("a"))
		defer client.Close()
		client.Require(func(me *api.WhoAmIReply) error {
			if slices.Contains(unfit, me.NodeId) {
				return refusal
			}
			return nil
		})
		_, err = api.NewControlClient(client).RemoveService(t.Context(), &api.ReferenceRequest{})
		return client.Address(), err
	}
	if address, err := call(); err != nil || address != fit.address {
		t.Errorf("RemoveService() = %v at %s, want an answer from %s", err, address, fit.address)
	}
	unfit = append(unfit, fit.id)
	if _, err := call(); !errors.Is(err, refusal) {
		t.Errorf("RemoveService() without a fit manager = %v, want %v", err, refusal)
	}
	c.with(func() {
		if len(c.requests) != 1 {
			t.Errorf("the managers have got %d changes, want 1", len(c.requests))
		}
	})
}
