package plane

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"warden"
	"warden/api"
	"warden/internal/netns"
	"warden/internal/running/hosttasks"
	"warden/network/ready"
	"warden/test/wire"
)

// replace sets a variable until the test ends.
func replace[T any](t *testing.T, variable *T, value T) {
	old := *variable
	*variable = value
	t.Cleanup(func() { *variable = old })
}

// otherAddress gives the tests' own network an address until the test ends.
func otherAddress(t *testing.T) string {
	address, _ := netlink.ParseAddr("10.98.0.1/32")
	lo, err := netlink.LinkByName("lo")
	if err == nil {
		err = errors.Join(netns.LoopbackUp(), netlink.AddrAdd(lo, address))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = netlink.AddrDel(lo, address) })
	return address.IP.String()
}

func listenAt(t *testing.T, address string) (net.Listener, place) {
	l, err := net.Listen("tcp4", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l, place{port{tcp, uint32(l.Addr().(*net.TCPAddr).Port)}, netip.IPv4Unspecified()}
}

func TestTheListenersOfTasksAreNotRemembered(t *testing.T) {
	wire.NeedRoot(t)
	replace(t, &censusWait, time.Minute)
	startListeners(t, 3)
	_, ssh := listenAt(t, ":22")
	var p ports
	if p.watch(); len(p.programs.had) != 1 || p.programs.had[ssh] == nil {
		t.Errorf("the node remembers %v, want only port 22", p.programs.had)
	}
}

// TestASlowCensusHoldsUpNothing stalls the search of the tasks, as millions of open files do.
func TestASlowCensusHoldsUpNothing(t *testing.T) {
	wire.NeedRoot(t)
	rc := known(t)
	rc.logger = slog.New(slog.DiscardHandler)
	p := &rc.ports
	_, ssh := listenAt(t, ":22")
	<-p.beginCensus().done
	p.note(p.census)
	p.census.next = time.Time{}

	const work = 20 * time.Millisecond
	stalled, resume := context.WithTimeout(t.Context(), 20*time.Second)
	defer resume()
	replace(t, &taskSockets, func() iter.Seq[hosttasks.Socket] {
		<-stalled.Done()
		for end := threadTime() + work; threadTime() < end; {
		}
		return hosttasks.Sockets()
	})
	nginx, http := listenAt(t, ":80")
	p.watch()
	slow := p.census
	if p.watch(); stalled.Err() != nil || p.census != slow {
		t.Fatal("watch() has waited for a stalled census, or has begun a second one")
	}
	if got := p.kept()[ssh.port]; got != api.PortHolder_PORT_HOLDER_PROGRAM {
		t.Errorf("during the census, the holder of port 22 is %s, want the program", got)
	}

	resumed := time.Now()
	resume()
	<-slow.done
	if rest := slow.next.Sub(resumed); rest < censusRest*work {
		t.Errorf("after a census of %s, the next one may begin after %s, want %d times as long", work, rest, censusRest)
	}
	slow.next = time.Now().Add(time.Hour)
	if p.watch(); p.programs.had[http] == nil || p.census != slow {
		t.Errorf("after the census, the node remembers %v, and rests: %t; want port 80 and a rest", p.programs.had, p.census == slow)
	}

	// handOver starts a census even during the rest.
	given := map[port]bool{http.port: true}
	if err := rc.handOver(t.Context(), given); warden.CodeOf(err) != warden.CodeInUse {
		t.Errorf("handOver(the port of a running program) = %v, want code %s", err, warden.CodeInUse)
	}
	nginx.Close()
	if err := rc.handOver(t.Context(), given); err != nil || p.programs.had[http] != nil {
		t.Errorf("handOver(the port of a stopped program) = %v, and the node remembers %v; want only port 22", err, p.programs.had)
	}
}

// A manager is demoted between a census and the use of its result.
func TestALateCensusTakesNoPortOfTheDaemonForAProgram(t *testing.T) {
	wire.NeedRoot(t)
	_, door := listenAt(t, ":2377")
	var p ports
	p.programs.reserve(map[port]bool{door.port: true})
	<-p.beginCensus().done
	p.programs.reserve(nil)
	if p.note(p.census); p.programs.had[door] != nil {
		t.Error("the node remembers the daemon's former port as that of a program")
	}
}

// A task's server forks into the background during the first search, which so misses its socket.
func TestASocketThatChangesHandsBelongsToItsTask(t *testing.T) {
	wire.NeedRoot(t)
	rc := known(t)
	listenAt(t, ":80")
	searches := 0
	replace(t, &taskSockets, func() iter.Seq[hosttasks.Socket] {
		var found []hosttasks.Socket
		if searches++; searches > 1 {
			all, _ := ready.Listeners()
			for _, l := range all {
				found = append(found, hosttasks.Socket{Inode: l.Inode})
			}
		}
		return slices.Values(found)
	})
	c := rc.ports.beginCensus()
	if <-c.done; len(c.sockets) == 0 || len(c.programs) > 0 {
		t.Errorf("of %d listeners, the census takes %v for programs, want none", len(c.sockets), c.programs)
	}
}
