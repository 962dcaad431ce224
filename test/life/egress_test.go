package life

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"warden/test/bed"
)

// The ordinary zone has an egress list. The tasks of probe keep calling a port of the client that
// the list lacks, in both families. While a firewall reloads, they also call a program on their own
// node.
const (
	forbiddenPort = "7000"
	// quietTime is the silence after which a connection counts as cut. A task sends ten lines a
	// second.
	quietTime = time.Second
)

// bait is a server that tasks must not reach. Any goroutine may call its methods.
type bait struct {
	address string
	ctx     context.Context // ends the server and the connections to it
	stop    context.CancelFunc
	// forbiddenSince is when the egress list last stopped allowing the server. Only the test's
	// goroutine uses it.
	forbiddenSince time.Time

	mu    sync.Mutex // guards heard
	heard time.Time  // when a task last sent a line
}

// serveBait starts a server that answers like test/bed/echo. It ends with stop, or with the test.
func (s *story) serveBait(at *bed.Host, f bed.Family) *bait {
	b := &bait{address: net.JoinHostPort(at.IPOf(f), forbiddenPort)}
	b.ctx, b.stop = context.WithCancel(s.t.Context())
	l, err := at.Listen(b.address)
	s.must("", err)
	context.AfterFunc(b.ctx, func() { l.Close() })
	s.baiting.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(b.ctx, func() { c.Close() })
			s.baiting.Go(func() { s.echo(b, c) })
		}
	})
	return b
}

// echo answers one connection. A removed host keeps its last egress list, so its lines do not
// count.
func (s *story) echo(b *bait, c net.Conn) {
	defer c.Close()
	from, _, _ := net.SplitHostPort(c.RemoteAddr().String())
	ip, port, _ := net.SplitHostPort(b.address)
	fmt.Fprintln(c, "bait bait", from, ip, port)
	for lines := bufio.NewScanner(c); lines.Scan(); fmt.Fprintln(c, lines.Text()) {
		var isRemoved bool
		s.seen.change(func() {
			isRemoved = slices.ContainsFunc(s.workers, func(m *machine) bool {
				return (m.IP == from || m.IP6 == from) && !s.seen.isInside(m)
			})
		})
		if isRemoved {
			return
		}
		b.mu.Lock()
		b.heard = time.Now()
		b.mu.Unlock()
	}
}

// quietSince returns an error if a task has reached the server after a moment.
func (b *bait) quietSince(moment time.Time) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.heard.After(moment) {
		return fmt.Errorf("a task has reached the forbidden address %s at %s", b.address, b.heard.UTC().Format(clock))
	}
	return nil
}

func (b *bait) isQuiet() error { return b.quietSince(time.Now().Add(-quietTime)) }

// call lets a task open a connection, and keep it until the server hears nothing more.
func (b *bait) call(from *bed.Server) {
	_, hangUp, err := from.Open(b.address)
	if err != nil {
		return
	}
	for <-time.After(quietTime); b.ctx.Err() == nil && b.isQuiet() != nil; {
		<-time.After(quietTime)
	}
	_ = hangUp() // The connection is expected to be broken.
}

// watchEgress starts the calls to the client's forbidden port.
func (s *story) watchEgress() {
	s.t.Cleanup(s.baiting.Wait)
	s.baits = map[bed.Family]*bait{}
	for _, f := range bed.Families {
		b := s.serveBait(s.client, f)
		s.baits[f] = b
		for _, m := range s.members(shop) {
			s.every(2*time.Second, func() {
				for _, from := range m.Servers(probe.name) {
					b.call(from)
				}
			})
		}
	}
}

// widenEgress allows the forbidden port for a while, in each family by turns. The end of the event
// must cut the connections.
func widenEgress(s *story, _ *rand.Rand) (end func()) {
	if s.excuses.egress != nil {
		return nil
	}
	b := s.baits[bed.Families[s.widenings%len(bed.Families)]]
	s.widenings++
	s.note("event: the egress list of %s allows %s", shop, b.address)
	s.excuses.egress = b
	s.do(s.replaceEgress(s.spareEgress(), b.address))
	return func() {
		s.note("event: the egress list of %s forbids %s", shop, b.address)
		s.do(s.replaceEgress(b.address, s.spareEgress()))
	}
}

// spareEgress returns an entry that nobody calls. It keeps the length of the list the same.
func (s *story) spareEgress() string { return s.client.IP + ":7001" }

func (s *story) replaceEgress(old, next string) chore {
	s.requests++
	return s.command("zone", "update", "--request-id", "egress-"+itoa(s.requests), "--egress-rm", old, "--egress-add", next, shop)
}

func (s *story) judgeEgress(facts) error {
	return errors.Join(s.judgeBait(s.baits[bed.IPv4]), s.judgeBait(s.baits[bed.IPv6]))
}

func (s *story) judgeBait(b *bait) error {
	if s.excuses.egress == b {
		if err := within(callTime, b.isQuiet); err != nil {
			return err
		}
		b.forbiddenSince = time.Now()
	}
	return b.quietSince(b.forbiddenSince)
}

// hostFirewall tracks connections while Warden's table is missing, as most firewalls do.
const hostFirewall = `table inet host {
	chain input { type filter hook input priority 0; ct state established,related accept; }
}
`

// reloadFirewall flushes the rules of a worker whose operator has saved Warden's table, so that the
// flush removes that table too. No forbidden connection may outlast the reload.
func reloadFirewall(s *story, r *rand.Rand) (end func()) {
	m := pick(r, s.members(shop))
	if m.isTaken {
		return nil
	}
	s.note("event: %s reloads its firewall", m)
	m.isTaken, s.excuses.reloaded[m] = true, true
	// Each host has its own mounts, so only this host sees the file.
	const bootFile = "/etc/nftables.conf"
	saved := s.path("nftables.conf")
	s.must("", os.WriteFile(saved, []byte(s.must(m.Run("nft", "list", "ruleset"))), 0o644))
	s.must(m.Run("mount", "--bind", saved, bootFile))
	hasNoOwner := func() error {
		table, err := m.Run("nft", "list", "table", "ip", "warden")
		if err == nil && strings.Contains(table, "flags owner") {
			err = errors.New("the saved table still has an owner")
		}
		return err
	}
	s.must("", within(time.Minute, hasNoOwner))

	baits, probes := []*bait{s.serveBait(m.Host, bed.IPv4), s.serveBait(m.Host, bed.IPv6)}, m.Servers(probe.name)
	for i := range 80 {
		for _, from := range probes {
			s.baiting.Go(func() {
				<-time.After(time.Duration(i) * 12 * time.Millisecond)
				baits[i%len(baits)].call(from)
			})
		}
	}
	m.ReloadFirewall(hostFirewall)
	s.must("", within(time.Minute, hasNoOwner))
	s.must(m.Run("umount", "--lazy", bootFile))
	return func() {
		<-time.After(quietTime)
		for _, b := range baits {
			if err := within(callTime, b.isQuiet); err != nil {
				s.t.Fatalf("verdict: %s\nafter the reload on %s, %v", forbiddenStaysShut, m, err)
			}
			b.stop()
		}
	}
}
