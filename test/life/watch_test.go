package life

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"warden/test/bed"
)

const (
	callTime = 10 * time.Second       // how long a user waits for an answer
	callPace = 300 * time.Millisecond // between two calls on one route
	// noticeTime is how long `status` may take to notice that a service is down. A lost worker is
	// down after 32 s if its manager is lost, too.
	noticeTime = 45 * time.Second
	// execTime is how long the shell of a running task may take to become the service's program.
	execTime = 5 * time.Second
)

// task is the process of a service's program. The story finds tasks by looking at the hosts, and
// never asks the cluster.
type task struct {
	host    *machine
	service *service
	proc    string // the process's folder in /proc, which differs after a reboot
}

func (t task) String() string {
	return fmt.Sprintf("%s on %s (pid %s)", t.service.name, t.host, filepath.Base(t.proc))
}

// value returns the value of a secret that the task reads, or "".
func (t task) value(name string) string {
	b, _ := os.ReadFile(filepath.Join(t.proc, "root/run/secrets", name))
	return string(b)
}

// secret returns the number that the task reads in a secret, or -1.
func (t task) secret(name string) int {
	if n, err := strconv.Atoi(t.value(name)); err == nil {
		return n
	}
	return -1
}

// tasksOn returns the tasks of services on a host, and those of the ordinary application.
func tasksOn(m *machine) (found, ofApp []task) {
	processes, _ := filepath.Glob(filepath.Join(m.Root(), "proc/[0-9]*"))
	for _, proc := range processes {
		b, _ := os.ReadFile(filepath.Join(proc, "cmdline"))
		argv := strings.Split(string(b), "\x00")
		for _, v := range services {
			if v == db && argv[0] == "redis-server" || len(argv) > 2 && argv[1] == "serve" && argv[2] == v.name {
				found = append(found, task{m, v, proc})
			}
		}
		for _, v := range appServices {
			isScript := argv[0] == "bash" && len(argv) > 3 && argv[3] == v.name
			if isScript || argv[0] == v.name {
				ofApp = append(ofApp, task{m, v, proc})
			}
		}
	}
	return found, ofApp
}

// route is one way in which users call a service: at a node's published port, or from the node's
// task of probe.
type route struct {
	service  *service
	via      *machine
	isInside bool
	family   bed.Family // of a call at a published port

	failing    time.Time            // when the present run of failed calls began, or zero
	lastFailed time.Time            // when the last failed call began
	answered   map[string]time.Time // by task: when the last call that it answered began
}

func (r *route) String() string {
	if r.isInside {
		return fmt.Sprintf("%s from a task on %s", r.service.name, r.via)
	}
	return fmt.Sprintf("%s at %s:%s over %s", r.service.name, r.via, r.service.port, r.family)
}

// facts are what users saw in one episode.
type facts struct {
	ran    map[task]bool
	isNew  map[task]bool
	ended  []task
	failed map[*route][]string
	// refused has the first refusal of each task's password.
	refused map[task]error
}

func (f facts) ranOn(v *service, m *machine) bool {
	for t := range f.ran {
		if t.service == v && t.host == m {
			return true
		}
	}
	return false
}

// seen is what the watching goroutines know. Any goroutine may call its methods.
type seen struct {
	mu sync.Mutex // guards all fields, and those of the routes
	facts
	tasks    []task
	ofApp    []task    // the tasks of the ordinary application
	stolen   []string  // those of its passwords that evicted hosts had
	unnamed  error     // a task had such a password, and `status` did not say so
	changed  time.Time // when tasks last changed
	looked   time.Time // when the last look at the hosts began
	lastDB   *machine
	routes   []*route
	calls    int
	lastRow  int
	rows     []int                  // those that the database acknowledged
	short    map[*service]time.Time // when each service began to have too few tasks
	usage    map[*machine]usage     // the last answer of each manager
	had      map[*machine]values    // what the tasks of each worker have had since it joined
	password string                 // of the database's admin
	// outside has the removed hosts, each with the lowest value of a secret that it must not get.
	// The value is 0 until the removal has succeeded.
	outside map[*machine]int
	// floor has the value of each secret that all tasks had when the cluster last settled.
	floor              map[string]int
	leak, lie, relapse error
	notice             time.Duration
}

// watch starts the goroutines that look at the hosts, call the services and read `status`. They end
// with the test.
func (s *story) watch() {
	w := &s.seen
	w.short, w.outside, w.notice = map[*service]time.Time{}, map[*machine]int{}, noticeTime
	w.usage, w.had, w.password = map[*machine]usage{}, map[*machine]values{}, dbPassword
	w.take()
	for _, m := range s.workers {
		w.had[m] = values{}
		for _, v := range filter(services, func(v *service) bool { return v.zone == m.zone && v.port != "" }) {
			w.routes = append(w.routes, &route{service: v, via: m, family: bed.IPv4, answered: map[string]time.Time{}})
		}
		if m.zone == probe.zone {
			w.routes = append(w.routes, &route{service: web, via: m, isInside: true, answered: map[string]time.Time{}})
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	s.t.Cleanup(func() { cancel(); all.Wait() })
	s.every = func(pause time.Duration, f func()) {
		all.Go(func() {
			for ; ctx.Err() == nil; <-time.After(pause) {
				f()
			}
		})
	}
	s.every(250*time.Millisecond, s.lookAtTasks)
	for _, r := range w.routes {
		s.every(callPace, func() { s.call(r) })
	}
	for _, m := range s.managers {
		s.every(2*time.Second, s.statusReader(m))
	}
}

func (s *story) lookAtTasks() {
	var now, ofApp []task
	began := time.Now()
	for _, m := range s.workers {
		tasks, more := tasksOn(m)
		now, ofApp = append(now, tasks...), append(ofApp, more...)
	}
	w := &s.seen
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, t := range w.tasks {
		if !slices.Contains(now, t) {
			s.note("task: %s has ended", t)
			w.ended, w.changed = append(w.ended, t), time.Now()
		}
	}
	count := map[*service]int{}
	for _, t := range now {
		if !slices.Contains(w.tasks, t) {
			s.note("task: %s runs", t)
			w.ran[t], w.isNew[t], w.changed = true, true, time.Now()
		}
		forbidden, isOutside := w.outside[t.host]
		if !isOutside {
			w.had[t.host].addFrom(t)
			if count[t.service]++; t.service == db {
				w.lastDB = t.host
			}
		}
		if t.service == probe && !isOutside {
			if err := s.outside.logIn(t); err != nil && w.refused[t] == nil {
				s.note("login: %v", err)
				w.refused[t] = err
			}
		}
		for _, name := range t.service.secrets {
			value := t.secret(name)
			if !isOutside && value >= 0 && value < w.floor[name] {
				w.relapse = fmt.Errorf("%s has the value %d of the secret %s, after all tasks had %d", t, value, name, w.floor[name])
			}
			if forbidden > 0 && value >= forbidden {
				w.leak = fmt.Errorf("%s has a value of the secret %s that is newer than the host's removal", t, name)
			}
		}
	}
	for _, t := range ofApp {
		password := t.value(appTarget)
		if !slices.Contains(w.ofApp, t) {
			s.note("task: %s runs with %s", t, password)
		}
		if w.isInside(t.host) {
			w.had[t.host].add(appSecret, password)
		}
	}
	w.tasks, w.ofApp, w.looked = now, ofApp, began
	for _, v := range services {
		if count[v] >= max(1, v.replicas) {
			delete(w.short, v)
		} else if w.short[v].IsZero() {
			w.short[v] = time.Now()
		}
	}
}

// call makes one call. A call to the database adds a row.
func (s *story) call(r *route) {
	w := &s.seen
	w.mu.Lock()
	_, isOutside := w.outside[r.via]
	w.lastRow++
	row := w.lastRow
	w.mu.Unlock()
	if isOutside {
		return // The operator has taken the host out of the load balancer.
	}
	began := time.Now()
	by, err := s.ask(r, row)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls++
	if err != nil {
		if len(w.failed[r]) == 0 {
			s.note("call: %s failed, begun at %s: %v", r, began.UTC().Format(clock), err)
		}
		if r.failing.IsZero() {
			r.failing = began
		}
		r.lastFailed = began
		w.failed[r] = append(w.failed[r], fmt.Sprintf("%s: %v", began.UTC().Format(clock), err))
		return
	}
	r.failing, r.answered[by] = time.Time{}, began
	if r.service == db {
		w.rows = append(w.rows, row)
	}
}

// ask calls the service of a route, and returns the name of the task that answered.
func (s *story) ask(r *route, row int) (by string, err error) {
	if r.isInside {
		for _, from := range r.via.Servers(probe.name) {
			a, err := from.Call("tcp", r.service.name+":80")
			return a.Task, err
		}
		return "", errors.New("no task of probe runs")
	}
	if r.service == db {
		return db.name, s.query(r.via, fmt.Sprintf("SADD rows %d", row), func(line string) error {
			if line != ":1" {
				return fmt.Errorf("the database answers %q", line)
			}
			return nil
		})
	}
	c, err := s.client.Dial(net.JoinHostPort(r.via.IPOf(r.family), r.service.port), callTime)
	if err != nil {
		return "", err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(callTime))
	line, err := bufio.NewReader(c).ReadString('\n')
	if words := strings.Fields(line); len(words) > 2 && words[0] == r.service.name && words[2] == s.client.IPOf(r.family) {
		return words[1], nil
	}
	return "", fmt.Errorf("the answer is %q: %v", line, err)
}

// query sends one command to the database, and passes every line of the reply to each.
func (s *story) query(via *machine, command string, each func(line string) error) error {
	c, err := s.client.Dial(via.IP+":"+db.port, callTime)
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(callTime))
	if _, err := fmt.Fprintf(c, "AUTH %s\r\n%s\r\nQUIT\r\n", locked(&s.seen, &s.seen.password), command); err != nil {
		return err
	}
	all, err := io.ReadAll(c)
	reply, isAuthorised := strings.CutPrefix(string(all), "+OK\r\n")
	reply, isComplete := strings.CutSuffix(reply, "\r\n+OK\r\n")
	if !isAuthorised || !isComplete {
		return fmt.Errorf("the database answers %.80q: %v", all, err)
	}
	for line := range strings.SplitSeq(reply, "\r\n") {
		if err := each(line); err != nil {
			return err
		}
	}
	return nil
}

// statusReader returns a function that compares `status` on a manager with the services.
func (s *story) statusReader(m *machine) func() {
	w := &s.seen
	var before string
	var wellSince time.Time // zero while `status` is unwell
	return func() {
		down, unwell, said := w.down(wellSince), status(m), "well"
		switch {
		case unwell != nil:
			wellSince, said = time.Time{}, unwell.Error()
		case wellSince.IsZero():
			wellSince = time.Now()
		case down != nil:
			w.change(func() {
				w.lie = fmt.Errorf("status on %s is well at %s, but %w", m, time.Now().UTC().Format(clock), down)
			})
		}
		if differ(said, before) {
			s.note("status on %s: %s", m, said)
		}
		before = said
	}
}

// down returns an error if a service has lacked tasks, or has answered on no route, for so long
// that `status` must know. well is the time at which `status` became well. Only a look or a call
// that began after that time counts, because `status` may learn of a recovery before the story
// does.
func (w *seen) down(well time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	isLong := func(since time.Time) bool { return !since.IsZero() && time.Since(since) > w.notice }
	mayWork := func(r *route) bool { return !isLong(r.failing) || r.lastFailed.Before(well) }
	for _, v := range services {
		routes := filter(w.routes, func(r *route) bool { return r.service == v && w.isInside(r.via) })
		if isLong(w.short[v]) && w.looked.After(well.Add(execTime)) {
			return fmt.Errorf("%s has had too few tasks since %s", v.name, w.short[v].UTC().Format(clock))
		}
		if len(routes) > 0 && !slices.ContainsFunc(routes, mayWork) {
			return fmt.Errorf("%s has not answered since %s", v.name, routes[0].failing.UTC().Format(clock))
		}
	}
	return nil
}

// isInside says whether a host belongs to the cluster. w.mu is held.
func (w *seen) isInside(m *machine) bool {
	_, isOutside := w.outside[m]
	return !isOutside
}

// allAnswered returns an error unless every task has answered on every route since a moment.
func (w *seen) allAnswered(since time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.routes {
		maps.DeleteFunc(r.answered, func(_ string, at time.Time) bool { return at.Before(since) })
		if len(r.answered) < r.service.replicas && w.isInside(r.via) {
			return fmt.Errorf("%s: only %d of %d tasks answer", r, len(r.answered), r.service.replicas)
		}
	}
	return nil
}

// take returns the facts of this episode, and starts to collect those of the next one.
func (w *seen) take() facts {
	w.mu.Lock()
	defer w.mu.Unlock()
	f := w.facts
	w.facts = facts{ran: map[task]bool{}, isNew: map[task]bool{}, failed: map[*route][]string{}, refused: map[task]error{}}
	for _, t := range w.tasks {
		w.ran[t] = true
	}
	return f
}

// locked reads a field of w while it holds w.mu.
func locked[T any](w *seen, field *T) T {
	w.mu.Lock()
	defer w.mu.Unlock()
	return *field
}

func (w *seen) running() []task       { return locked(w, &w.tasks) }
func (w *seen) acknowledged() []int   { return locked(w, &w.rows) }
func (w *seen) lastChange() time.Time { return locked(w, &w.changed) }
func (w *seen) dbHost() *machine      { return locked(w, &w.lastDB) }
func (w *seen) leaked() error         { return locked(w, &w.leak) }
func (w *seen) relapsed() error       { return locked(w, &w.relapse) }
func (w *seen) statusLied() error     { return locked(w, &w.lie) }

func (w *seen) change(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// dismiss counts a host as outside of the cluster, until admit.
func (w *seen) dismiss(m *machine) { w.forbid(m, 0) }
func (w *seen) admit(m *machine)   { w.change(func() { delete(w.outside, m) }) }

// forbid says that a removed host must get no secret with this value or a higher one.
func (w *seen) forbid(m *machine, value int) { w.change(func() { w.outside[m] = value }) }
