package logforward

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warden/api"
	"warden/executor"
	"warden/test/testcluster"
)

// memoryLog is a log whose reader silently skips what was rotated away, as both executors do.
type memoryLog struct {
	mu      sync.Mutex
	lines   []executor.Line
	first   int // the lines before this one are gone
	ended   bool
	changed chan struct{}
}

func newLog() *memoryLog { return &memoryLog{changed: make(chan struct{})} }

func (m *memoryLog) change(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
	close(m.changed)
	m.changed = make(chan struct{})
}

// print adds lines that have the same time, and keeps only the last lines if keep is not 0.
func (m *memoryLog) print(keep int, texts ...string) {
	m.change(func() {
		now := time.Now()
		for _, text := range texts {
			m.lines = append(m.lines, executor.Line{Time: now, Data: []byte(text)})
		}
		if keep > 0 {
			m.first = len(m.lines) - keep
		}
	})
}

func (m *memoryLog) end() { m.change(func() { m.ended = true }) }

func (m *memoryLog) Logs(ctx context.Context, o executor.LogOptions, f func(executor.Line) error) error {
	for next := 0; ; {
		m.mu.Lock()
		next = max(next, m.first)
		rest, ended, changed := m.lines[next:], m.ended, m.changed
		m.mu.Unlock()
		var err error
		switch {
		case len(rest) > 0:
			next, err = next+1, f(rest[0])
		case ended || !o.Follow:
			return nil
		default:
			err = executor.Await(ctx, changed)
		}
		if err != nil {
			return err
		}
	}
}

// receiver is a syslog server that can be away.
type receiver struct {
	t       *testing.T
	address string
	stop    func()

	mu      sync.Mutex
	records []string
}

func newReceiver(t *testing.T) *receiver {
	r := &receiver{t: t, address: testcluster.Address(5514), stop: func() {}}
	t.Cleanup(func() { r.stop() })
	return r
}

func (r *receiver) destination() string { return "tcp://" + r.address }

func (r *receiver) listen() *net.TCPListener {
	l, err := net.Listen("tcp", r.address)
	if err != nil {
		r.t.Fatal(err)
	}
	return l.(*net.TCPListener)
}

func (r *receiver) start() *receiver {
	l := r.listen()
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	r.stop = func() { l.Close(); cancel(); all.Wait() }
	all.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			context.AfterFunc(ctx, func() { conn.Close() })
			all.Go(func() {
				in := bufio.NewReader(conn)
				for record, err := nextRecord(in); err == nil; record, err = nextRecord(in) {
					r.mu.Lock()
					r.records = append(r.records, record)
					r.mu.Unlock()
				}
			})
		}
	})
	return r
}

// messages returns the received messages. "gap" stands for the report of a gap.
func (r *receiver) messages() (all []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, record := range r.records {
		head, message, _ := strings.Cut(record, "] ")
		if strings.HasSuffix(head, `stream="gap"`) {
			message = "gap"
		}
		all = append(all, message)
	}
	return all
}

// await waits for the last of the messages, and wants exactly these messages.
func (r *receiver) await(want ...string) {
	r.t.Helper()
	r.awaitLast(want[len(want)-1])
	if got := r.messages(); !slices.Equal(got, want) {
		r.t.Fatalf("the receiver has %.20q, want %.20q", got[:min(20, len(got))], want[:min(20, len(want))])
	}
}

func (r *receiver) awaitLast(message string) {
	r.t.Helper()
	testcluster.Until(r.t, "the receiver has "+message, func() bool { return slices.Contains(r.messages(), message) })
}

func start(t *testing.T, stateFile string, logs map[string]Log) (f *Forwarder, stop func()) {
	f = New(Config{NodeID: "n1", Hostname: func() string { return "h" }, StateFile: stateFile, Logger: slog.New(slog.DiscardHandler),
		Journal: filepath.Join(t.TempDir(), "no-journal")})
	stop = sync.OnceFunc(f.Start(logs))
	t.Cleanup(stop)
	return f, stop
}

// record returns a task of the zone pci that forwards to own, unless that is empty.
func record(id, own string) *api.Task {
	t := &api.Task{Id: id, ServiceName: "web", Slot: 1, Spec: &api.TaskSpec{Zone: "pci"}}
	if own != "" {
		t.Spec.LogForward = &api.LogForward{Destination: own}
	}
	return t
}

func awaitTrouble(t *testing.T, f *Forwarder, what string, holds func(*api.LogTrouble) bool) {
	t.Helper()
	testcluster.Until(t, what, func() bool { return slices.ContainsFunc(f.Troubles(), holds) })
}

// awaitDelivered waits until the last delivered line is the last of run lines with the same time.
func awaitDelivered(t *testing.T, f *Forwarder, id, destination string, run int) {
	t.Helper()
	testcluster.Until(t, "the lines are acknowledged", func() bool {
		there := func(s storedTask) bool { return s.Source.Task == id && s.Positions[destination].Run == run }
		return slices.ContainsFunc(f.state().Tasks, there)
	})
}

func awaitFullQueue(t *testing.T, f *Forwarder, destination string) {
	t.Helper()
	testcluster.Until(t, "the queue is full", func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		l := f.links[destination]
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.size >= queueMax
	})
}

// numbered returns n lines, which fill a link's queue several times if n is 10,000.
func numbered(n int) (lines []string) {
	for i := range n {
		lines = append(lines, fmt.Sprintf("%d %0400d", i, 0))
	}
	return lines
}

func TestOnlyTheZoneChoosesDestinations(t *testing.T) {
	t.Parallel()
	all, own := newReceiver(t).start(), newReceiver(t).start()
	f, _ := start(t, "", nil)
	log := newLog()
	f.Rule("pci", nil)
	f.Add(record("t1", own.destination()), log)
	log.print(0, "a")
	f.Rule("other", &api.TaskPolicy{LogForward: own.destination()})
	if s := f.state(); len(s.Tasks) > 0 {
		t.Fatalf("without its zone's consent, the task has the feeds %v", s.Tasks)
	}
	f.Rule("pci", &api.TaskPolicy{LogForward: all.destination(), LogDestinations: []string{own.destination()}})
	all.await("a")
	own.await("a")
	f.Rule("pci", &api.TaskPolicy{LogForward: all.destination()})
	log.print(0, "b")
	all.await("a", "b")
	own.await("a")
}

func TestAReceiverThatIsAwayBlocksNothingAndMissesNothing(t *testing.T) {
	t.Parallel()
	here, away := newReceiver(t).start(), newReceiver(t)
	f, _ := start(t, "", nil)
	f.Rule("pci", &api.TaskPolicy{LogForward: here.destination(), LogDestinations: []string{away.destination()}})
	log, lines := newLog(), numbered(10_000)
	f.Add(record("t1", away.destination()), log)
	log.print(0, lines...)
	log.end()
	here.await(lines...)
	awaitTrouble(t, f, "the failure is reported", func(t *api.LogTrouble) bool {
		return t.Destination == away.destination() && t.Failure == "connect: connection refused"
	})
	away.start()
	f.Release(t.Context(), "t1")
	away.await(lines...)
	testcluster.Until(t, "nothing is left", func() bool { return f.Troubles() == nil && f.state().Tasks == nil })
}

// A restarted forwarder continues after the last delivered line, and reports lost lines as a gap.
// Clear removes its state file and its troubles.
func TestRestart(t *testing.T) {
	t.Parallel()
	r, path, log := newReceiver(t).start(), filepath.Join(t.TempDir(), "state"), newLog()
	f, stop := start(t, path, nil)
	f.Rule("pci", &api.TaskPolicy{LogForward: r.destination()})
	f.Add(record("t1", ""), log)
	log.print(0, "a", "b")
	awaitDelivered(t, f, "t1", r.destination(), 2)
	stop()

	// The next daemon needs no manager. The clock is set back meanwhile.
	log.change(func() {
		log.lines = append(log.lines, executor.Line{Time: time.Now().Add(-10 * time.Minute), Data: []byte("c")})
	})
	log.print(0, "d", "e", "f")
	f, stop = start(t, path, map[string]Log{"t1": log})
	r.await("a", "b", "c", "d", "e", "f")
	awaitDelivered(t, f, "t1", r.destination(), 3)
	stop()

	log.print(1, "lost", "g")
	f, stop = start(t, path, map[string]Log{"t1": log})
	r.await("a", "b", "c", "d", "e", "f", "gap", "g")
	awaitDelivered(t, f, "t1", r.destination(), 1)
	stop()

	f, _ = start(t, path, nil) // The task has vanished.
	awaitTrouble(t, f, "the gap is still reported", func(t *api.LogTrouble) bool { return t.GapService == "web" })
	testcluster.Until(t, "the receiver learns of the second gap", func() bool { return slices.Equal(r.messages()[8:], []string{"gap"}) })
	f.Clear(time.Minute)
	if _, err := os.Stat(path); !os.IsNotExist(err) || f.Troubles() != nil {
		t.Errorf("after Clear, Stat(state) = %v and Troubles() = %v, want neither", err, f.Troubles())
	}
}

// loseTask returns a Forwarder whose task t1 was removed before r could get its line.
func loseTask(t *testing.T, r *receiver, path string) (f *Forwarder, stop func()) {
	f, stop = start(t, path, nil)
	f.Rule("pci", &api.TaskPolicy{LogForward: r.destination()})
	log := newLog()
	log.print(0, "lost")
	f.Add(record("t1", ""), log)
	stop()
	f, stop = start(t, path, nil)
	f.Rule("pci", &api.TaskPolicy{LogForward: r.destination()})
	return f, stop
}

func TestANewTaskWithTheIDOfARemovedOne(t *testing.T) {
	t.Parallel()
	r, path, log := newReceiver(t), filepath.Join(t.TempDir(), "state"), newLog()
	f, stop := loseTask(t, r, path)
	f.Add(record("t1", ""), log)
	if got := f.state().Tasks; len(got) != 2 {
		t.Fatalf("the tasks with feeds are %v, want the new and the removed one", got)
	}
	stop()
	log.print(0, "new")
	start(t, path, map[string]Log{"t1": log})
	r.start().awaitLast("gap")
	r.awaitLast("new")
}

func TestRotationIsAGap(t *testing.T) {
	t.Parallel()
	r := newReceiver(t)
	f, _ := start(t, "", nil)
	f.Rule("pci", &api.TaskPolicy{LogForward: r.destination()})
	log := newLog()
	f.Add(record("t1", ""), log)
	log.print(0, numbered(10_000)...)
	awaitFullQueue(t, f, r.destination())
	log.print(1, "last")
	log.end()
	r.start().awaitLast("gap")
	r.awaitLast("last")
	awaitTrouble(t, f, "the gap is reported", func(t *api.LogTrouble) bool { return t.GapService == "web" && t.Failure == "" })

	// This log has lost its beginning before the feed could look.
	r = newReceiver(t).start()
	f.Rule("pci", &api.TaskPolicy{LogDestinations: []string{r.destination()}})
	small, lines := record("t2", r.destination()), numbered(100)
	small.Spec.Logs = &api.LogLimits{FileBytes: 10_000}
	log = newLog()
	log.print(30, lines...)
	f.Add(small, log)
	r.await(append([]string{"gap"}, lines[70:]...)...)
}

// TestRotationBeforeTheFirstDelivery turns forwarding on for a running task. The log then rotates
// while no daemon runs, and before the receiver has got any line.
func TestRotationBeforeTheFirstDelivery(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		stored, printed bool // whether the first daemon can store its state, and sees a line
		keep            int
	}{
		"a full log":  {stored: true, keep: 30},
		"a short log": {stored: true, printed: true, keep: 1},
		"a full disk": {printed: true, keep: 30},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, path, log, small, lines := newReceiver(t), "", newLog(), record("t1", ""), numbered(100)
			small.Spec.Logs = &api.LogLimits{FileBytes: 10_000}
			if row.stored {
				path = filepath.Join(t.TempDir(), "state")
			}
			policy := &api.TaskPolicy{LogForward: r.destination()}
			f, stop := start(t, path, nil)
			f.Rule("pci", nil)
			f.Add(small, log)
			if f.Rule("pci", policy); row.printed {
				log.print(0, "lost")
				testcluster.Until(t, "the feed has seen the line", func() bool { return f.state().Tasks[0].Positions[r.destination()].Oldest != 0 })
			}
			stop()
			log.print(row.keep, lines...)
			f, _ = start(t, path, map[string]Log{"t1": log})
			f.Rule("pci", policy)
			f.Add(small, log)
			r.start().await(append([]string{"gap"}, lines[100-row.keep:]...)...)
		})
	}
}

func TestAFullDiskIsAGap(t *testing.T) {
	t.Parallel()
	r, log, note := newReceiver(t).start(), newLog(), executor.DiskFullNote+"7"
	f, _ := start(t, "", nil)
	f.Rule("pci", &api.TaskPolicy{LogForward: r.destination()})
	log.print(0, "before", note, "after")
	log.lines[1].Stderr = true
	f.Add(record("t1", ""), log)
	r.await("before", "gap", note, "after")
	awaitTrouble(t, f, "the gap is reported", func(t *api.LogTrouble) bool { return t.GapService == "web" })
}

func TestRotationBeforeForwardingIsNoGap(t *testing.T) {
	t.Parallel()
	r, log, small, lines := newReceiver(t).start(), newLog(), record("t1", ""), numbered(100)
	small.Spec.Logs = &api.LogLimits{FileBytes: 10_000}
	f, _ := start(t, "", nil)
	f.Rule("pci", nil)
	f.Add(small, log)
	log.print(30, lines...)
	f.Rule("pci", &api.TaskPolicy{LogForward: r.destination()})
	r.await(lines[70:]...)
}

func TestAReceiverThatDropsUnreadLines(t *testing.T) {
	t.Parallel()
	r := newReceiver(t)
	l := r.listen()
	f, _ := start(t, "", nil)
	f.Rule("pci", &api.TaskPolicy{LogForward: r.destination()})
	log := newLog()
	f.Add(record("t1", ""), log)
	log.print(0, "acknowledged")
	conn, err := l.Accept()
	if l.Close(); err != nil {
		t.Fatal(err)
	}
	awaitDelivered(t, f, "t1", r.destination(), 1)
	lines := numbered(10_000) // more than the receiver's kernel takes
	log.print(0, lines...)
	conn.Close()
	r.start().awaitLast("gap")
	r.awaitLast(lines[len(lines)-1])
	awaitTrouble(t, f, "the gap is reported", func(t *api.LogTrouble) bool { return t.GapNs != 0 })
}

func TestTheNoticeOfAResetSurvivesARestart(t *testing.T) {
	t.Parallel()
	r, path, log := newReceiver(t), filepath.Join(t.TempDir(), "state"), newLog()
	l := r.listen()
	f, stop := start(t, path, nil)
	f.Rule("pci", &api.TaskPolicy{LogForward: r.destination()})
	f.Add(record("t1", ""), log)
	log.print(0, "unread")
	conn, err := l.Accept()
	if l.Close(); err != nil {
		t.Fatal(err)
	}
	awaitDelivered(t, f, "t1", r.destination(), 1)
	conn.Close()
	awaitTrouble(t, f, "the gap is reported", func(t *api.LogTrouble) bool { return t.GapNs != 0 })
	stop()
	f, _ = start(t, path, map[string]Log{"t1": log})
	r.start().await("gap")
	testcluster.Until(t, "the notice is forgotten", func() bool { return len(f.state().Tasks) == 1 })
}

// TestClearReportsWhatIsLost lets a node leave while its receiver is in different states.
func TestClearReportsWhatIsLost(t *testing.T) {
	t.Parallel()
	begin := func(t *testing.T, r *receiver, lines ...string) (*Forwarder, *memoryLog) {
		t.Parallel()
		f, _ := start(t, "", nil)
		f.Rule("pci", &api.TaskPolicy{LogForward: r.destination()})
		log := newLog()
		log.print(0, lines...)
		f.Add(record("t1", ""), log)
		return f, log
	}
	leave := func(t *testing.T, f *Forwarder, log *memoryLog, limit time.Duration, want string) {
		t.Helper()
		defer f.Hurry(limit)()
		log.end()
		f.Release(t.Context(), "t1")
		if got := strings.Join(f.Clear(time.Hour), "\n"); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("Clear() = %q, want %s", got, want)
		}
	}
	t.Run("away", func(t *testing.T) {
		f, log := begin(t, newReceiver(t), "lost")
		leave(t, f, log, time.Millisecond, `^tcp://\S+ may lack the last lines of this node's tasks of web, .* could not tell the receiver$`)
	})
	t.Run("away after the last line", func(t *testing.T) {
		r := newReceiver(t).start()
		f, log := begin(t, r, "a")
		r.await("a")
		awaitDelivered(t, f, "t1", r.destination(), 1)
		r.stop()
		awaitTrouble(t, f, "the failure is reported", func(t *api.LogTrouble) bool { return t.Failure != "" })
		leave(t, f, log, LastWait, `^$`)
	})
	t.Run("clogged", func(t *testing.T) {
		r := newReceiver(t)
		l := r.listen()
		f, log := begin(t, r, numbered(50_000)...)
		conn, err := l.Accept()
		if l.Close(); err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		awaitFullQueue(t, f, r.destination())
		r.start()
		leave(t, f, log, time.Millisecond, `of web, .* stream="gap" to see the periods$`)
		r.await("gap")
	})
}

func TestWipeDropsLinesAndKeepsGaps(t *testing.T) {
	t.Parallel()
	r, path, log := newReceiver(t), filepath.Join(t.TempDir(), "state"), newLog()
	f, _ := start(t, path, nil)
	f.Rule("pci", &api.TaskPolicy{LogForward: r.destination()})
	log.print(0, "secret")
	log.end()
	f.Add(record("t1", ""), log)
	defer f.Hurry(100 * time.Millisecond)()
	f.Release(t.Context(), "t1")
	f.Wipe()
	f.Rule("other", nil)
	awaitTrouble(t, f, "only the gap is reported", func(t *api.LogTrouble) bool { return t.GapNs != 0 && t.GapService+t.Failure == "" })
	if stored, err := os.ReadFile(path); err != nil || strings.Contains(string(stored), "web") {
		t.Errorf("after Wipe, the state is %s, %v, want one without the service's name", stored, err)
	}
	r.start().await("gap")
	testcluster.Until(t, "the task is forgotten", func() bool { return f.state().Tasks == nil })
}

func TestWipedGapsExpireOnlyInAnotherZone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := start(t, "", nil)
		f.Rule("pci", &api.TaskPolicy{LogForward: "journald"})
		f.Add(record("t1", ""), newLog())
		f.Release(t.Context(), "t1")
		synctest.Wait()
		f.Wipe()
		if got := f.Troubles(); len(got) != 1 || got[0].GapNs == 0 || got[0].GapService != "" {
			t.Errorf("after Wipe, Troubles() = %v, want a gap without a service", got)
		}
		time.Sleep(gapShown + 2*savePeriod)
		if got := f.Troubles(); len(got) != 1 || got[0].Failure == "" {
			t.Errorf("a day later in the same zone, Troubles() = %v, want a failure", got)
		}
		f.Rule("other", nil)
		time.Sleep(2 * savePeriod)
		if got := f.state().Tasks; got != nil {
			t.Errorf("a day later in another zone, the tasks are %v, want none", got)
		}
	})
}

// TestRemovalWaitsForALimitedTime uses a journal that does not exist, because the clock of a bubble
// stands still while a goroutine waits for the network.
func TestRemovalWaitsForALimitedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := start(t, "", nil)
		f.Rule("pci", &api.TaskPolicy{LogForward: "journald"})
		release := func(id string) time.Duration {
			log, began := newLog(), time.Now()
			log.print(0, "a")
			log.end()
			f.Add(record(id, ""), log)
			f.Release(t.Context(), id)
			return time.Since(began)
		}
		waits := make(chan time.Duration, heldMax+1)
		for i := range heldMax + 1 {
			go func() { waits <- release(fmt.Sprint("t", i)) }()
		}
		for i := range heldMax + 1 {
			if got, want := <-waits, LastWait+time.Duration(min(i, 1))*holdTime; got != want {
				t.Fatalf("call %d of Release has waited %v, want %v", i, got, want)
			}
		}
		defer f.Hurry(LastWait)()
		if got := release("hurried"); got != LastWait {
			t.Errorf("during Hurry, Release has waited %v, want %v", got, LastWait)
		}
		go func() { waits <- release("evicted") }()
		synctest.Wait()
		defer f.Hurry(time.Second)()
		if got := <-waits; got != time.Second {
			t.Errorf("with a shorter limit from its start on, Release has waited %v, want 1s", got)
		}
	})
}

// TestTheUnitHasNoRateLimit checks that journald drops no line, which no feed could notice.
func TestTheUnitHasNoRateLimit(t *testing.T) {
	const want = "\nLogRateLimitIntervalSec=1us\n"
	if unit, err := os.ReadFile("../../../dist/warden.service"); err != nil || !strings.Contains(string(unit), want) {
		t.Errorf("the daemon's unit lacks %q (error: %v)", want, err)
	}
}
