package life

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"warden/test/bed"
)

// Both zones forward the output of their tasks to a syslog receiver on the client's machine. The
// story tells the tasks to print numbered lines, and expects each line at the receiver.
const (
	syslogPort = "514"
	linePace   = time.Second // between two lines of one task
	// diskWasFull begins the line that a log has in place of the lines that a full disk has cost.
	diskWasFull = "warden: the node's disk was full"
)

// writer is a task that prints lines. Its name is the start of the task's ID.
type writer struct {
	host *machine
	name string
}

// line is a line that a task has printed.
type line struct {
	writer
	at time.Time
}

// syslog is the receiver, with the lines that it expects. Any goroutine may call its methods.
type syslog struct {
	// Only the test's goroutine uses this field.
	stop func() // nil while the receiver is away

	mu       sync.Mutex // guards the fields below
	numbered int
	arrived  int
	due      map[int]line         // by number: the lines that have neither arrived nor a gap
	printed  map[writer]time.Time // when each task was asked for its last line
	heard    map[writer]time.Time // the same for its last line that has arrived
}

// forwardLogs turns the forwarding on for tasks that run already.
var forwardLogs = event{"forward the logs", func(s *story, _ *rand.Rand) (end func()) {
	l := &s.syslog
	l.due, l.printed, l.heard = map[int]line{}, map[writer]time.Time{}, map[writer]time.Time{}
	s.receiveLogs()
	s.t.Cleanup(func() {
		if l.stop != nil {
			l.stop()
		}
	})
	for _, zone := range []string{shop, vault} {
		s.must(s.as(admin, "zone", "update", "--log-forward", "tcp://"+s.client.IP+":"+syslogPort, zone))
	}
	for _, m := range s.workers {
		s.every(linePace, func() { s.printLines(m) })
	}
	return nil
}}

func stopReceiver(s *story, _ *rand.Rand) (end func()) {
	if s.syslog.stop == nil {
		return nil
	}
	s.note("event: the log receiver stops")
	s.syslog.stop()
	s.syslog.stop = nil
	return func() {
		s.note("event: the log receiver starts")
		s.receiveLogs()
	}
}

// receiveLogs starts the receiver. When it is stopped, it reads all that its kernel has taken,
// because no sender could notice the loss of those lines.
func (s *story) receiveLogs() {
	listener, err := s.client.Listen(s.client.IP + ":" + syslogPort)
	s.must("", err)
	var accepting, reading sync.WaitGroup
	var open []*net.TCPConn
	accepting.Go(func() { // ends with the listener
		for {
			c, err := listener.Accept()
			if err != nil {
				return
			}
			open = append(open, c.(*net.TCPConn))
			reading.Go(func() { // ends with the connection
				defer c.Close()
				s.readRecords(bufio.NewReader(c))
			})
		}
	})
	s.syslog.stop = func() {
		listener.Close()
		accepting.Wait()
		// With both directions shut, the kernel hands out what it has, and answers more data with a
		// reset. Shutting fails only for a connection that has ended.
		for _, c := range open {
			_, _ = c.CloseWrite(), c.CloseRead()
		}
		reading.Wait()
	}
}

// record matches the host, the task, the stream and the message of a syslog record.
var record = regexp.MustCompile(`^<\d+>1 \S+ (\S+) \S+ - - \[warden@32473(?: service="\w+")?(?: task="(\w+)")? ` +
	`node="\w+" zone="\w+" stream="(\w+)"\] (.*)$`)

func (s *story) readRecords(r *bufio.Reader) {
	for {
		var length int
		if _, err := fmt.Fscanf(r, "%d ", &length); err != nil {
			return
		}
		text := make([]byte, length)
		if _, err := io.ReadFull(r, text); err != nil {
			return
		}
		found := record.FindStringSubmatch(string(text))
		if found == nil {
			s.note("syslog: cannot read %q", text)
			continue
		}
		host, task, stream, message := found[1], found[2], found[3], found[4]
		// The gap of a broken connection names no task.
		isFrom := func(l line) bool { return l.host.Name == host && (task == "" || strings.HasPrefix(task, l.name)) }
		var n int
		if stream == "gap" || strings.HasPrefix(message, diskWasFull) {
			s.note("syslog: %s says of task %q: %s", host, task, message)
			s.syslog.forget(isFrom)
		} else if _, err := fmt.Sscanf(message, "line %d", &n); err == nil && task != "" {
			s.syslog.arrive(n, isFrom)
		}
	}
}

// printers returns the tasks of echo on a host.
func printers(m *machine) (all []*bed.Server) {
	for _, v := range filter(services, func(v *service) bool { return v != db && v.zone == m.zone }) {
		all = append(all, m.Servers(v.name)...)
	}
	return all
}

// printLines has each task of echo on a host print one line. The line is due from before the order,
// because it may arrive before the task has answered.
func (s *story) printLines(m *machine) {
	l := &s.syslog
	for _, server := range printers(m) {
		var isInside bool
		if s.seen.change(func() { isInside = s.seen.isInside(m) }); !isInside {
			return
		}
		var n int
		next := line{writer{m, server.Task}, time.Now()}
		l.change(func() {
			l.numbered++
			n, l.due[l.numbered], l.printed[next.writer] = l.numbered, next, next.at
		})
		if _, err := server.Ask("print line " + itoa(n)); err != nil {
			l.change(func() { delete(l.due, n) })
		}
	}
}

func (l *syslog) change(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

// arrive counts a line as arrived, if its record names the host and the task that have printed it.
func (l *syslog) arrive(n int, isFrom func(line) bool) {
	l.change(func() {
		if due, is := l.due[n]; is && isFrom(due) {
			delete(l.due, n)
			l.heard[due.writer] = due.at
			l.arrived++
		}
	})
}

// forget stops expecting some lines. l.mu is held during the calls of which.
func (l *syslog) forget(which func(line) bool) {
	l.change(func() { maps.DeleteFunc(l.due, func(_ int, due line) bool { return which(due) }) })
}

func (s *story) judgeLines(facts) error {
	now := time.Now()
	return within(settleTime, func() error { return s.linesArrived(now) })
}

// linesArrived returns an error if a line from before a moment is still due. The end of a log
// may be missing without a gap: on a removed host, on a disk that had no room to note the loss, and
// in the last moments before a host went down.
func (s *story) linesArrived(before time.Time) error {
	l, x := &s.syslog, s.excuses
	l.forget(func(due line) bool {
		isLast := l.printed[due.writer].Sub(due.at) < callTime
		return due.at.After(l.heard[due.writer]) && (due.host.isRemoved || x.full[due.host] || x.lost[due.host] && isLast)
	})
	missing := map[writer][]int{}
	l.change(func() {
		for n, due := range l.due {
			if due.at.Before(before) {
				missing[due.writer] = append(missing[due.writer], n)
			}
		}
	})
	var all []error
	for w, numbers := range missing {
		all = append(all, fmt.Errorf("the receiver lacks %d lines of the task %s on %s, from line %d to line %d",
			len(numbers), w.name, w.host, slices.Min(numbers), slices.Max(numbers)))
	}
	return errors.Join(all...)
}
