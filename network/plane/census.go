package plane

import (
	"cmp"
	"maps"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"warden/internal/chans"
	"warden/internal/running/hosttasks"
	"warden/network/ready"
)

const (
	// clientTime is how long a UDP socket with a high port must exist before it counts as a server.
	clientTime = 30 * time.Second
	// The pause after a census is censusRest times the CPU time that this census has used.
	censusRest = 10
)

// These are variables so that tests can replace them.
var (
	// censusWait is how long the reconciler holds its lock to wait for a census.
	censusWait  = 50 * time.Millisecond
	taskSockets = hosttasks.Sockets
)

// census is one search for the listeners of the host's programs. The search is slow if tasks on the
// host network have many listeners, processes or open files. A census therefore runs without the
// reconciler's lock. Until its result arrives, the node keeps the ports that it knows, and no
// service can bind the port of a new listener.
type census struct {
	isNoted bool          // the reconciler has used the result; guarded by the reconciler's lock
	done    chan struct{} // closed when the fields below are set

	programs []ready.Listener
	err      error
	sockets  map[uint64]sighting // all listeners, by inode
	next     time.Time           // when the next census may begin
}

// sighting is what the node knows of one listening socket.
type sighting struct {
	since time.Time
	owner owner
}

type owner int

const (
	ownerUnknown owner = iota
	ownerTask
	ownerProgram
)

// beginCensus starts a census, which waits for the previous one to end.
func (p *ports) beginCensus() *census {
	last, c := p.census, &census{done: make(chan struct{})}
	// The census uses the ports that Warden has at this moment, because Warden may close them
	// before the result arrives.
	daemon, tunnels, had := p.programs.daemon, p.tunnels, maps.Clone(p.programs.had)
	go func() { // ends with the census
		defer close(c.done)
		var before map[uint64]sighting
		if last != nil {
			<-last.done
			before = last.sockets
		}
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		began := threadTime()
		c.count(before, func(l ready.Listener, age time.Duration) bool {
			at := placeOf(l)
			return daemon[at.port] || tunnels[at.port] || l.IsClient() && age < clientTime && had[at] == nil
		})
		c.next = time.Now().Add(censusRest * (threadTime() - began))
	}()
	p.census = c
	return c
}

// threadTime returns the CPU time that the calling thread has used.
func threadTime() time.Duration {
	var used unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &used) // Every kernel has this clock.
	return time.Duration(used.Nano())
}

func (c *census) isDone() bool { return chans.IsClosed(c.done) }

// count sets the result. before has the sockets of the previous census. count searches the tasks
// only if the owner of a listener is still unknown.
func (c *census) count(before map[uint64]sighting, isIgnored func(l ready.Listener, age time.Duration) bool) {
	all, err := ready.AllListeners()
	now := time.Now()
	c.sockets, c.err = map[uint64]sighting{}, err
	for _, l := range all {
		c.sockets[l.Inode] = cmp.Or(before[l.Inode], sighting{since: now})
	}
	all = slices.DeleteFunc(all, func(l ready.Listener) bool { return isIgnored(l, now.Sub(c.sockets[l.Inode].since)) })
	if slices.ContainsFunc(all, func(l ready.Listener) bool { return c.sockets[l.Inode].owner == ownerUnknown }) {
		c.findOwners()
	}
	c.programs = slices.DeleteFunc(all, func(l ready.Listener) bool { return c.sockets[l.Inode].owner != ownerProgram })
}

// findOwners tells the sockets of tasks from those of programs. A socket that closes during the
// search keeps an unknown owner, because it may have belonged to a task.
func (c *census) findOwners() {
	assign := func(inode uint64, o owner) {
		if seen, ok := c.sockets[inode]; ok && seen.owner == ownerUnknown {
			c.sockets[inode] = sighting{seen.since, o}
		}
	}
	// A search misses a socket that a server passes to a new process meanwhile. So a socket belongs
	// to a program only if a second search has missed it too.
	var unclaimed []ready.Listener
	for range 2 {
		for s := range taskSockets() {
			assign(s.Inode, ownerTask)
		}
		still, _ := ready.AllListeners()
		unclaimed = slices.DeleteFunc(still, func(l ready.Listener) bool {
			seen, ok := c.sockets[l.Inode]
			return !ok || seen.owner != ownerUnknown
		})
		if len(unclaimed) == 0 {
			break
		}
	}
	for _, l := range unclaimed {
		assign(l.Inode, ownerProgram)
	}
}
