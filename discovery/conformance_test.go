package discovery

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warden"
	"warden/test/backend"
	"warden/test/testcluster"
)

// conform checks what holds for every back end. with returns a source that has these addresses.
func conform(t *testing.T, with func(t *testing.T, addresses ...string) *Source) {
	t.Run("finds IPv4 and IPv6, each once", func(t *testing.T) {
		wantAddresses(t, with(t, "192.0.2.1:2377", "[2001:db8::1]:2378", "192.0.2.1:2377"), "192.0.2.1:2377", "[2001:db8::1]:2378")
	})
	t.Run("cuts a flood, but hides no address for ever", func(t *testing.T) {
		var flood []string
		for i := range AddressesMax + 6 {
			flood = append(flood, fmt.Sprintf("192.0.2.%d:2377", i+1))
		}
		s := with(t, flood...)
		for try := 0; len(flood) > 0; try++ {
			got, err := s.Find(t.Context())
			if len(got) != AddressesMax || try == 20 {
				t.Fatalf("Find = %d addresses, %v, want %d; never returned: %q", len(got), err, AddressesMax, flood)
			}
			flood = slices.DeleteFunc(flood, func(a string) bool { return slices.Contains(got, a) })
		}
	})
}

func TestListConforms(t *testing.T) {
	conform(t, func(t *testing.T, addresses ...string) *Source { return source(t, strings.Join(addresses, ","), nil) })
}

func TestFileConforms(t *testing.T) {
	conform(t, func(t *testing.T, addresses ...string) *Source {
		return source(t, "file://"+write(t, strings.Join(addresses, "\n")), nil)
	})
}

func write(t testing.TB, content string) (path string) {
	path = filepath.Join(t.TempDir(), "a file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// store is a running back end in which managers register.
type store struct {
	scheme, server string
	env            env // with credentials that may write
	stranger       env // with wrong credentials, which contain "hunter2"
	// remove deletes the key at the path, as an administrator would.
	remove func(t *testing.T, path string)
}

func (b store) at(t *testing.T, servers, path string) *Source {
	return source(t, b.scheme+"://"+servers+"/"+path, b.env)
}

func (b store) fresh(t *testing.T) (s *Source, path string) {
	path = "test/" + warden.NewID()
	return b.at(t, b.server, path), path
}

// keep writes an entry once. Nothing refreshes the entry, but a session of ZooKeeper lives on.
func keep(t *testing.T, s *Source, name, value string) entry {
	t.Helper()
	e := s.backend.(registry).entry(name)
	t.Cleanup(func() { e.withdraw(context.Background()) })
	testcluster.Await(t, 3*time.Minute, func() error { return e.keep(t.Context(), value) })
	return e
}

// manager runs Register.
type manager struct {
	address atomic.Value
	failed  atomic.Bool // the last report was an error
	stop    func()
}

func register(t *testing.T, s *Source, name, address string) *manager {
	m := new(manager)
	m.address.Store(address)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		s.Register(ctx, name, func() string { return m.address.Load().(string) }, func(err error) { m.failed.Store(err != nil) })
	})
	m.stop = func() { cancel(); running.Wait() }
	t.Cleanup(m.stop)
	return m
}

// shortLived is the shortest life of an entry that all back ends grant.
const shortLived = 3 * time.Second

// conform checks what holds for every back end in which managers register.
func (b store) conform(t *testing.T) {
	const one, two = "192.0.2.1:2377", "192.0.2.2:2377"
	conform(t, func(t *testing.T, addresses ...string) *Source {
		s, _ := b.fresh(t)
		for i, address := range addresses {
			keep(t, s, fmt.Sprint("m", i), address)
		}
		return s
	})
	t.Run("follows the address, and withdraws", func(t *testing.T) {
		s, path := b.fresh(t)
		wantAddresses(t, s)
		m := register(t, s, "m", one)
		awaitAddresses(t, s, one)
		wantAddresses(t, b.at(t, b.server, path[:len(path)-1]))
		for _, now := range [][]string{{two}, {}, {one}} {
			m.address.Store(strings.Join(now, ""))
			awaitAddresses(t, s, now...)
		}
		m.stop()
		wantAddresses(t, s)
	})
	t.Run("skips hostile entries", func(t *testing.T) {
		s, _ := b.fresh(t)
		for i, value := range []string{"\x1b[2J:1", "a b", "", "file:///etc/passwd", "x:0", strings.Repeat("x", 5000), two + "\n"} {
			keep(t, s, fmt.Sprint("m", i), value)
		}
		wantAddresses(t, s, two)
	})
	t.Run("a restarted manager takes its entry over", func(t *testing.T) {
		s, _ := b.fresh(t)
		keep(t, s, "m", one)
		again := keep(t, s, "m", one)
		if err := again.withdraw(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantAddresses(t, s)
	})
	t.Run("asks the next server", func(t *testing.T) {
		_, path := b.fresh(t)
		hanging, _ := backend.Serve(t, backend.Tarpit)
		keep(t, b.at(t, testcluster.Address(1)+","+b.server, path), "m", one)
		s := b.at(t, hanging+","+b.server, path)
		s.timing.server = time.Second
		awaitAddresses(t, s, one)
	})
	t.Run("refuses wrong credentials, and does not print them", func(t *testing.T) {
		s, _ := b.fresh(t)
		keep(t, s, "m", one)
		e := source(t, s.String(), b.stranger).backend.(registry).entry("x")
		defer e.withdraw(t.Context())
		if err := e.keep(t.Context(), two); warden.CodeOf(err) != warden.CodeDenied || strings.Contains(err.Error()+warden.HintOf(err), "hunter2") {
			t.Errorf("keep = %v [%s], want [denied] without the secret", err, warden.CodeOf(err))
		}
	})
	t.Run("expires while cut off, and comes back", func(t *testing.T) {
		s, path := b.fresh(t)
		var down atomic.Bool
		proxy, cut := backend.Serve(t, func(c net.Conn) {
			if !down.Load() {
				backend.Relay(c, b.server)
			}
		})
		far := b.at(t, proxy, path)
		far.timing.ttl = shortLived
		m := register(t, far, "m", one)
		awaitAddresses(t, s, one)

		b.remove(t, "/"+path+"/warden/managers/m")
		awaitAddresses(t, s, one)

		down.Store(true)
		cut()
		awaitAddresses(t, s)
		testcluster.Await(t, time.Minute, func() error {
			if !m.failed.Load() {
				return fmt.Errorf("Register has reported no failure")
			}
			return nil
		})
		down.Store(false)
		awaitAddresses(t, s, one)
	})
}
