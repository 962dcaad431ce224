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
)

// partTime is how long a task has to answer to connections that began just before it was to get no more. A caller whose first packet was lost sends it again after a second.
const partTime = 300 * time.Millisecond

// cutter ends connections of tasks that are gone, in the kernel's table: UDP would go on being sent to them for minutes, and a TCP
// client would wait for an answer. One pass over the table costs the same for one task as for thousands, so it takes all that came
// while the last pass ran.
type cutter struct {
	netns   string
	isStale func(f connection, host map[uint32]bool) bool // Host.isStale
	mu      sync.Mutex                                    // guards what follows
	next    *sweep                                        // nil: nothing to do
	isAtIt  bool
	passes  sync.WaitGroup
	lastErr error
}

// sweep is what one pass does with the table.
type sweep struct {
	gone map[uint32]bool // addresses whose connections end
	// parting are addresses that may be about to stop. Calls that they have not answered are overdue after partTime. Younger calls stay: one that
	// is answered while it is cut would hang.
	parting map[uint32]bool
	overdue map[string]bool // calls that end if they still have no answer, so that the caller's next try gets another task; by connection.name
	// If udp is set, the pass checks the UDP flows against the rules. A datagram that was under way
	// can bring a stale flow back. So a pass that finds a stale flow is repeated once, after partTime.
	udp, isRepetition bool
	isStale           func(connection) bool // with udp: set when the pass begins
}

// cut has a pass made soon. It keeps none of the maps.
func (c *cutter) cut(p sweep) {
	if len(p.gone)+len(p.parting)+len(p.overdue) == 0 && !p.udp {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.next == nil {
		c.next = &sweep{gone: map[uint32]bool{}, parting: map[uint32]bool{}, overdue: map[string]bool{}, isRepetition: true}
	}
	maps.Copy(c.next.gone, p.gone)
	maps.Copy(c.next.parting, p.parting)
	maps.Copy(c.next.overdue, p.overdue)
	if p.udp {
		c.next.udp, c.next.isRepetition = true, c.next.isRepetition && p.isRepetition
	}
	if !c.isAtIt {
		c.isAtIt = true
		c.passes.Go(c.run)
	}
}

// run makes passes until there is nothing left to cut.
func (c *cutter) run() {
	for {
		c.mu.Lock()
		p := c.next
		c.next = nil
		if c.isAtIt = p != nil; !c.isAtIt {
			c.mu.Unlock()
			return
		}
		c.mu.Unlock()
		err := inside(c.netns, func() error { return c.pass(*p) })
		c.mu.Lock()
		c.lastErr = err
		c.mu.Unlock()
	}
}

// pass goes once through the table of the thread's network namespace, and plans the next pass if
// one is needed.
func (c *cutter) pass(p sweep) error {
	var unlisted error
	later := sweep{isRepetition: true}
	if p.udp {
		var host map[uint32]bool
		host, unlisted = hostAddresses()
		p.isStale = func(f connection) bool {
			is := unlisted == nil && c.isStale(f, host)
			later.udp = later.udp || is && !p.isRepetition
			return is
		}
	}
	cuts, waiting, err := p.read()
	err = errors.Join(unlisted, err, send(cuts))
	later.udp = later.udp || p.udp && err != nil && !p.isRepetition
	if later.overdue = waiting; len(waiting) > 0 || later.udp {
		c.passes.Go(func() { // ends after partTime
			time.Sleep(partTime)
			c.cut(later)
		})
	}
	return err
}

// wait returns when no pass runs or is planned. The caller must not hold Host.mu.
func (c *cutter) wait() { c.passes.Wait() }

// cutsAtOnce is how many connections one message to the kernel ends.
const cutsAtOnce = 64

// read goes through the table of the thread's network namespace. It returns the messages that end connections, and the calls that wait for a parting address.
//
// Each message names its connection by the direction that has the address: by the time that the kernel reads it, the caller may
// have opened another one from the same port to the same virtual IP, which another task answers. The kernel's ID of a connection does not tell the two apart, as it is made
// of the caller's direction and a place in memory.
func (p sweep) read() (cuts []*batch, waiting map[string]bool, err error) {
	found, waiting := 0, map[string]bool{}
	err = connections(func(c connection) {
		tuple := uint16(nl.CTA_TUPLE_REPLY)
		switch {
		case p.gone[c.to], !c.answered && len(p.overdue) > 0 && p.overdue[c.name()]:
		case p.gone[c.from]:
			tuple = nl.CTA_TUPLE_ORIG
		case p.udp && c.protocol == unix.IPPROTO_UDP && p.isStale(c):
		default:
			if !c.answered && p.parting[c.to] {
				waiting[c.name()] = true
			}
			return
		}
		if found%cutsAtOnce == 0 {
			cuts = append(cuts, &batch{})
		}
		found++
		t := cuts[len(cuts)-1]
		at := t.header(unix.NFNL_SUBSYS_CTNETLINK<<8|nl.IPCTNL_MSG_CT_DELETE, 0, unix.AF_INET, 0)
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
		err = errors.Join(err, t.pass(socket, unix.ENOENT)) // it may have ended by itself
	}
	return err
}

// connection is one in the kernel's table.
type connection struct {
	from, to                               uint32 // who opened it, and who answers
	called                                 uint32 // the address that the opener sends to
	seenAs                                 uint32 // the address that the answers go to
	fromPort, toPort, calledPort, seenPort uint32
	protocol                               byte
	mark                                   uint32
	answered                               bool
	message                                []byte // the attributes that the kernel tells of it; good until each returns
}

// name finds the connection again in a later pass.
func (c connection) name() (name string) {
	for kind, content := range attributes(c.message) {
		if kind == nl.CTA_TUPLE_REPLY || kind == nl.CTA_ID {
			name += string(content)
		}
	}
	return name
}

// connections calls each for all connections of IPv4 in the network namespace of the thread. It keeps none of them: there may be hundreds of thousands.
func connections(each func(connection)) error {
	req := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_CTNETLINK<<8|nl.IPCTNL_MSG_CT_GET, unix.NLM_F_DUMP)
	req.AddRawData([]byte{unix.AF_INET, unix.NFNETLINK_V0, 0, 0})
	return req.ExecuteIter(unix.NETLINK_NETFILTER, 0, func(m []byte) bool {
		c := connection{message: m[4:]}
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
			}
		}
		if c.from != 0 && c.to != 0 {
			each(c)
		}
		return true
	})
}

// ends are the sender and the receiver of the packets of one direction. An address that is not
// IPv4 is 0.
type ends struct {
	protocol                                         byte
	source, sourcePort, destination, destinationPort uint32
}

// directionOf reads a tuple of the kernel.
func directionOf(tuple []byte) (e ends) {
	for part, list := range attributes(tuple) {
		for kind, content := range attributes(list) {
			switch n := bigEndian(content); [2]uint16{part, kind} {
			case [2]uint16{nl.CTA_TUPLE_IP, nl.CTA_IP_V4_SRC}:
				e.source = n
			case [2]uint16{nl.CTA_TUPLE_IP, nl.CTA_IP_V4_DST}:
				e.destination = n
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

// Openers returns how many connections each address has opened, of those of IPv4 in the kernel's table of this thread's network namespace.
func Openers() (map[netip.Addr]int, error) {
	open := map[uint32]int{}
	err := connections(func(c connection) { open[c.from]++ })
	all := make(map[netip.Addr]int, len(open))
	for from, n := range open {
		all[to4(from)] = n
	}
	return all, err
}
