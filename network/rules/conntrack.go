package rules

import (
	"encoding/binary"
	"errors"
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/network/ipv6"
)

// partTime is how long a task that was just removed from load balancing has to answer pending
// connection attempts. It is shorter than the second after which a client retransmits its first
// packet.
const partTime = 300 * time.Millisecond

// cutter deletes the conntrack entries of tasks that are gone. Otherwise UDP flows would keep going
// to such a task for minutes, and TCP clients would wait for an answer. A pass over the table costs
// the same for one task as for thousands, so each pass handles all requests that arrived during the
// previous pass. The work of a failed pass is kept until a later pass succeeds.
type cutter struct {
	netns     string
	isStale   func(f connection, host hostSet) bool // Host.isStale
	isRefused func(f connection, host hostSet) bool // Host.isRefused
	mu        sync.Mutex                            // guards the fields below
	next      *sweep                                // the pending requests, or nil
	// the work that the last pass may have left undone
	failed  sweep
	isAtIt  bool
	passes  sync.WaitGroup
	lastErr error // of the last pass
	// failures counts the passes that have failed in a row.
	failures int
}

// sweep describes the work of one pass over the conntrack table.
type sweep struct {
	gone map[uint32]bool // addresses whose connections are deleted
	// parting holds the addresses of tasks that may be about to stop. Connection attempts that such
	// a task has not answered become overdue after partTime. They are not deleted sooner, because a
	// connection that is answered during its deletion would hang.
	parting map[uint32]bool
	// overdue holds connection attempts, by connection.name, that are deleted if they are still
	// unanswered. The client's retransmission then reaches another task.
	overdue map[string]bool
	// If recheck is set, the pass checks the flows against the rules. A packet in flight can
	// recreate a stale flow, so a pass that finds a stale flow is repeated once, after partTime.
	recheck, isRepetition bool
	// If judge is set too, the pass checks every connection against all rules; see judge.go.
	judge  bool
	fateOf func(connection) fate // set at the start of a pass that checks flows
}

// A fate is what a pass does with a conntrack entry.
type fate int

const (
	fateKept fate = iota
	fateDeleted
	// A forbidden connection to a program of the host gets markBarred. If its entry were deleted,
	// the program's next packet would reopen it, because the host may connect to tasks.
	fateBarred
)

// cut schedules a pass in the background. It copies the maps of p, so the caller may reuse them.
func (c *cutter) cut(p sweep) {
	if len(p.gone)+len(p.parting)+len(p.overdue) == 0 && !p.recheck {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.start()
	maps.Copy(c.next.gone, p.gone)
	maps.Copy(c.next.parting, p.parting)
	maps.Copy(c.next.overdue, p.overdue)
	if p.recheck {
		c.next.recheck, c.next.isRepetition = true, c.next.isRepetition && p.isRepetition
		c.next.judge = c.next.judge || p.judge
	}
}

// start makes sure that c.next exists and that a pass will take it. The caller holds c.mu.
func (c *cutter) start() {
	if c.next == nil {
		c.next = &sweep{gone: map[uint32]bool{}, parting: map[uint32]bool{}, overdue: map[string]bool{}, isRepetition: true}
	}
	if !c.isAtIt {
		c.isAtIt = true
		c.passes.Go(c.run)
	}
}

// repeat schedules the work of failed passes again. It returns an error if a repetition has failed
// too.
func (c *cutter) repeat() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failures > 0 {
		c.start()
	}
	if c.failures < 2 {
		return nil
	}
	return warden.Wrap("ending the connections of tasks that are gone", c.lastErr)
}

// owes reports whether a failed pass may have left connections of the address.
func (c *cutter) owes(address uint32) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failed.gone[address]
}

// forget cancels the repetition of a failed cut for each address for which isTaken is true.
func (c *cutter) forget(isTaken func(address uint32) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.failed.gone, func(address uint32, _ bool) bool { return isTaken(address) })
}

// cutNow deletes the connections of the addresses before it returns. If that fails, a later pass
// deletes them. The caller may hold Host.mu.
func (c *cutter) cutNow(gone map[uint32]bool) error {
	if len(gone) == 0 {
		return nil
	}
	p := sweep{gone: gone}
	if err := inside(c.netns, func() error { return c.pass(p) }); err != nil {
		c.cut(p)
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for address := range gone {
		delete(c.failed.gone, address) // A repetition would hit the address's next task.
	}
	return nil
}

// run performs passes until no request is pending.
func (c *cutter) run() {
	for {
		c.mu.Lock()
		p := c.next
		c.next = nil
		if c.isAtIt = p != nil; !c.isAtIt {
			c.mu.Unlock()
			return
		}
		// Unanswered connections are not kept, because their clients give up by themselves.
		fresh := maps.Clone(p.gone)
		maps.Copy(p.gone, c.failed.gone)
		if c.failed.recheck {
			p.recheck, p.isRepetition = true, false
			p.judge = p.judge || c.failed.judge
		}
		c.mu.Unlock()
		err := inside(c.netns, func() error { return c.pass(*p) })
		c.mu.Lock()
		if c.lastErr = err; err == nil {
			c.failed, c.failures = sweep{}, 0
		} else {
			maps.Copy(fresh, c.failed.gone) // cutNow may have settled an address meanwhile.
			c.failed, c.failures = sweep{gone: fresh, recheck: p.recheck, judge: p.judge}, c.failures+1
		}
		c.mu.Unlock()
	}
}

// pass scans the conntrack table of the calling thread's network namespace once, and schedules a
// follow-up pass if one is needed.
func (c *cutter) pass(p sweep) error {
	var unlisted error
	later := sweep{isRepetition: true, judge: p.judge}
	if p.recheck {
		var host hostSet
		host, unlisted = hostAddresses()
		p.fateOf = func(f connection) fate {
			if unlisted != nil {
				return fateKept
			}
			its := c.fateOf(f, host, p.judge)
			later.recheck = later.recheck || its != fateKept && !p.isRepetition
			return its
		}
	}
	cuts, waiting, err := p.read()
	err = errors.Join(unlisted, err, send(cuts))
	if later.overdue = waiting; len(waiting) > 0 || later.recheck {
		c.passes.Go(func() { // ends after partTime
			time.Sleep(partTime)
			c.cut(later)
		})
	}
	return err
}

// fateOf checks a connection against the rules. host has the addresses of the host.
func (c *cutter) fateOf(f connection, host hostSet, judge bool) fate {
	switch {
	case c.isStale(f, host):
		return fateDeleted
	case !judge || !c.isRefused(f, host):
		return fateKept
	case host[f.to]:
		return fateBarred
	}
	return fateDeleted
}

// wait returns when no pass runs or is planned. The caller must not hold Host.mu.
func (c *cutter) wait() { c.passes.Wait() }

// cutsAtOnce is the number of deletions in one write to the kernel.
const cutsAtOnce = 64

// read scans the conntrack table of the calling thread's network namespace. It returns the messages
// that delete or bar connections, and the unanswered connections to parting addresses.
//
// Each message identifies its connection by the tuple whose source is the task's address. The
// client's tuple would be ambiguous: before the kernel reads the message, the client may have
// opened a new connection from the same port to the same virtual IP, which another task answers.
// The conntrack ID does not tell the two apart, because it is derived from the client's tuple and a
// memory address.
func (p sweep) read() (cuts []*batch, waiting map[string]bool, err error) {
	found, waiting := 0, map[string]bool{}
	err = connections(func(c connection) {
		tuple, request := uint16(nl.CTA_TUPLE_REPLY), uint16(nl.IPCTNL_MSG_CT_DELETE)
		its := fateKept
		if p.recheck {
			its = p.fateOf(c)
		}
		switch {
		case p.gone[of4(c.to)], !c.answered && len(p.overdue) > 0 && p.overdue[c.name()]:
		case p.gone[of4(c.from)]:
			tuple = nl.CTA_TUPLE_ORIG
		case its == fateDeleted:
		case its == fateBarred:
			request = nl.IPCTNL_MSG_CT_NEW // without NLM_F_CREATE, this changes the entry
		default:
			if !c.answered && p.parting[of4(c.to)] {
				waiting[c.name()] = true
			}
			return
		}
		if found%cutsAtOnce == 0 {
			cuts = append(cuts, &batch{})
		}
		found++
		t := cuts[len(cuts)-1]
		at := t.header(unix.NFNL_SUBSYS_CTNETLINK<<8|request, 0, byte(c.family.number()), 0)
		if request == nl.IPCTNL_MSG_CT_NEW {
			t.number(nl.CTA_MARK, markBarred)
		}
		for kind, content := range attributes(c.message) {
			switch kind {
			case tuple:
				t.attribute(tuple|nested, content)
			case nl.CTA_ID, nl.CTA_ZONE:
				t.attribute(kind, content)
			}
		}
		binary.NativeEndian.PutUint32(t.b[at:], uint32(len(t.b)-at))
	})
	return cuts, waiting, err
}

func send(cuts []*batch) error {
	if len(cuts) == 0 {
		return nil
	}
	socket, err := openSocket()
	if err != nil {
		return err
	}
	defer unix.Close(socket)
	for _, t := range cuts {
		// ENOENT means that the connection has already ended.
		err = errors.Join(err, t.pass(socket, unix.ENOENT))
	}
	return err
}

// connection is an entry of the conntrack table. Even an IPv6 connection names a task by its IPv4
// address.
type connection struct {
	family family
	// the addresses of the client and of the actual server
	from, to netip.Addr
	// the address to which the client sends, before NAT
	called                                 netip.Addr
	seenAs                                 netip.Addr // the client's address as the server sees it
	fromPort, toPort, calledPort, seenPort uint32
	protocol                               byte
	mark                                   uint32
	answered                               bool
	isExpected                             bool // see statusExpected
	// the raw netlink attributes; valid only during the callback
	message []byte
}

// name returns a key that identifies the connection in a later pass.
func (c connection) name() (name string) {
	for kind, content := range attributes(c.message) {
		if kind == nl.CTA_TUPLE_REPLY || kind == nl.CTA_ID {
			name += string(content)
		}
	}
	return name
}

// connections calls each for every connection in the calling thread's network namespace. It
// streams the entries, because there may be hundreds of thousands.
func connections(each func(connection)) error {
	req := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_CTNETLINK<<8|nl.IPCTNL_MSG_CT_GET, unix.NLM_F_DUMP)
	req.AddRawData([]byte{unix.AF_UNSPEC, unix.NFNETLINK_V0, 0, 0})
	return req.ExecuteIter(unix.NETLINK_NETFILTER, 0, func(m []byte) bool {
		c := connection{message: m[4:]}
		if m[0] == unix.AF_INET6 {
			c.family = v6
		}
		for kind, tuple := range attributes(c.message) {
			switch kind {
			case nl.CTA_TUPLE_ORIG:
				d := directionOf(tuple)
				c.protocol, c.from, c.fromPort, c.called, c.calledPort = d.protocol, d.source, d.sourcePort, d.destination, d.destinationPort
			case nl.CTA_TUPLE_REPLY:
				d := directionOf(tuple)
				c.to, c.toPort, c.seenAs, c.seenPort = d.source, d.sourcePort, d.destination, d.destinationPort
			case nl.CTA_MARK:
				c.mark = bigEndian(tuple)
			case nl.CTA_STATUS:
				c.answered = bigEndian(tuple)&statusAnswered != 0
				c.isExpected = bigEndian(tuple)&statusExpected != 0
			}
		}
		if isHostAddress(c.from) && isHostAddress(c.to) {
			each(c)
		}
		return true
	})
}

func isHostAddress(a netip.Addr) bool { return a.IsValid() && !a.IsUnspecified() }

// ends are the sender and the receiver of the packets of one direction.
type ends struct {
	protocol                    byte
	source, destination         netip.Addr
	sourcePort, destinationPort uint32
}

// plainAddress reads an address. For a task's IPv6 address, it returns the task's IPv4 address.
func plainAddress(b []byte) netip.Addr {
	a, _ := netip.AddrFromSlice(b)
	if ipv6.Tasks.Contains(a) {
		return ipv6.Embedded(a)
	}
	return a
}

// directionOf parses a conntrack tuple.
func directionOf(tuple []byte) (e ends) {
	for part, list := range attributes(tuple) {
		for kind, content := range attributes(list) {
			switch n := bigEndian(content); [2]uint16{part, kind} {
			case [2]uint16{nl.CTA_TUPLE_IP, nl.CTA_IP_V4_SRC}, [2]uint16{nl.CTA_TUPLE_IP, nl.CTA_IP_V6_SRC}:
				e.source = plainAddress(content)
			case [2]uint16{nl.CTA_TUPLE_IP, nl.CTA_IP_V4_DST}, [2]uint16{nl.CTA_TUPLE_IP, nl.CTA_IP_V6_DST}:
				e.destination = plainAddress(content)
			case [2]uint16{nl.CTA_TUPLE_PROTO, nl.CTA_PROTO_NUM}:
				e.protocol = byte(n)
			case [2]uint16{nl.CTA_TUPLE_PROTO, nl.CTA_PROTO_SRC_PORT}:
				e.sourcePort = n
			case [2]uint16{nl.CTA_TUPLE_PROTO, nl.CTA_PROTO_DST_PORT}:
				e.destinationPort = n
			}
		}
	}
	return e
}

// bigEndian reads a number of up to four bytes.
func bigEndian(b []byte) (n uint32) {
	for _, digit := range b {
		n = n<<8 | uint32(digit)
	}
	return n
}

// Openers returns how many connections each address has opened, according to the conntrack table of
// the calling thread's network namespace. A task's IPv6 connections count for its IPv4 address.
func Openers() (map[netip.Addr]int, error) {
	open := map[netip.Addr]int{}
	err := connections(func(c connection) { open[c.from]++ })
	return open, err
}
