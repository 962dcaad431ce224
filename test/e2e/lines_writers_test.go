package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// lineWriter appends ten numbered lines a second to the file /mnt/NAME. Like a database that writes
// a checkpoint, it goes on writing after SIGTERM.
const lineWriter = `
import itertools, os, signal, sys, time
signal.signal(signal.SIGTERM, signal.SIG_IGN)
me, file = os.urandom(4).hex(), os.open("/mnt/" + sys.argv[1], os.O_WRONLY | os.O_APPEND)
for n in itertools.count(1):
    os.write(file, f"{me} {os.environ['NODE']} {n}\n".encode())
    time.sleep(0.1)
`

// linePause is the least time between two lines of lineWriter.
const linePause = 100 * time.Millisecond

// turn is a run of consecutive lines of one writer.
type turn struct {
	writer, host string
	first, last  int // the numbers of its lines
}

// writerBed is a cluster whose hosts all mount one folder. Each service writes to the file with its
// own name. When the test ends, the lines of no exclusive service may have interleaved.
type writerBed struct {
	*bed.Bed
	t      testing.TB
	m      *bed.Host // gets the commands
	folder string
	flags  map[string]string // of each service

	managers, workers []*bed.Host
}

// newWriterBed makes a cluster with two workers, which alone take tasks. They join before the other
// managers, so their sessions are with the first one. That manager leads, and gets the commands.
func newWriterBed(t testing.TB, managers int) *writerBed {
	testcluster.Need(t, "/usr/bin/python3")
	w := &writerBed{t: t, folder: t.TempDir(), flags: map[string]string{}}
	if err := os.Chmod(w.folder, 0o755); err != nil {
		t.Fatal(err)
	}
	w.Bed = bed.New(t)
	first, workers := w.Cluster(1, 2)
	w.m, w.managers, w.workers = first[0], slices.Clone(first), workers
	for len(w.managers) < managers {
		h := w.Host(fmt.Sprint("m", len(w.managers)+1))
		h.Start()
		h.Join(w.m.Token("manager"), w.m)
		w.managers = append(w.managers, h)
	}
	w.leader()
	w.prefer(w.workers[0], w.managers...)
	w.run("zone update default --bind-mount-add", w.folder)
	t.Cleanup(func() {
		for service, flags := range w.flags {
			if strings.Contains(flags, "--exclusive") && w.interleaved(service) {
				all := w.turns(service)
				t.Errorf("the lines of %s interleave; its first turns are %v", service, all[:min(len(all), 20)])
			}
		}
	})
	return w
}

// run runs a command of wardenctl, whose arguments have no spaces.
func (w *writerBed) run(words ...string) {
	w.t.Helper()
	w.m.Ctl(strings.Fields(strings.Join(words, " "))...)
}

// create creates a service of one writer, and does not wait.
func (w *writerBed) create(service, flags string) {
	w.t.Helper()
	path := filepath.Join(w.folder, service)
	if _, isKnown := w.flags[service]; !isKnown {
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chmod(path, 0o666)); err != nil {
			w.t.Fatal(err)
		}
	}
	w.flags[service] = flags
	args := strings.Fields("service create --detach --network none --stop-grace-period 1s --env NODE={{.Node.Hostname}} " + flags)
	args = append(args, "--mount", "type=bind,target=/mnt,source="+w.folder, "--name", service)
	w.m.Ctl(append(args, "host", "/usr/bin/python3", "-Sc", lineWriter, service)...)
}

// turns reads the file of a service.
func (w *writerBed) turns(service string) (all []turn) {
	w.t.Helper()
	text, err := os.ReadFile(filepath.Join(w.folder, service))
	if err != nil {
		w.t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if !strings.HasSuffix(line, "\n") { // A write is in progress.
			break
		}
		var next turn
		if _, err := fmt.Sscan(line, &next.writer, &next.host, &next.first); err != nil {
			w.t.Fatalf("the file of %s has the line %q: %v", service, line, err)
		}
		if len(all) == 0 || all[len(all)-1].writer != next.writer {
			all = append(all, next)
		}
		all[len(all)-1].last = next.first
	}
	return all
}

// newest returns the last turn in the file of a service, or the zero turn.
func (w *writerBed) newest(service string) turn {
	w.t.Helper()
	all := append([]turn{{}}, w.turns(service)...)
	return all[len(all)-1]
}

// interleaved reports whether a writer of the service has gone on after a line of another one.
func (w *writerBed) interleaved(service string) bool {
	w.t.Helper()
	return slices.ContainsFunc(w.turns(service), func(t turn) bool { return t.first != 1 })
}

// awaitLines waits until each service has written some more lines on the host. These lines would
// interleave with those of any other writer that still runs.
func (w *writerBed) awaitLines(h *bed.Host, services ...string) {
	w.t.Helper()
	const more = 5
	before := map[string]turn{}
	for _, service := range services {
		before[service] = w.newest(service)
	}
	for _, service := range services {
		testcluster.Await(w.t, 2*limit, func() error {
			now, want := w.newest(service), more
			if now.writer == before[service].writer {
				want += before[service].last
			}
			if now.host == h.Name && now.last >= want {
				return nil
			}
			if now.first > 1 {
				w.t.Fatalf("%s has two writers", service)
			}
			out, stderr, _ := w.m.Try("service", "ps", "--no-trunc", "--timeout", "2s", service)
			return fmt.Errorf("the last turn of %s is %v, want new lines from %s:\n%s%s", service, now, h.Name, out, stderr)
		})
	}
}

// awaitLeaseEnd waits until the host, which has just lost the leader, has ended its writer with the
// short lease. The writer's lines serve as the clock, because a busy machine can only slow them.
func (w *writerBed) awaitLeaseEnd(h *bed.Host, service string) {
	w.t.Helper()
	before := w.newest(service)
	command := strings.Join([]string{"/usr/bin/python3", "-Sc", lineWriter, service, ""}, "\x00")
	testcluster.Until(w.t, "the lease ends on "+h.Name, func() bool { return len(h.Processes(command)) == 0 })
	for _, t := range w.turns(service) {
		if wrote := time.Duration(t.last-before.last) * linePause; t.writer == before.writer && wrote > shortLeaseWait {
			w.t.Fatalf("%s wrote for %s without a leader, want at most %s", service, wrote, shortLeaseWait)
		}
	}
}

// awaitReason waits until a task of the service gives a reason that matches the pattern.
func (w *writerBed) awaitReason(service, pattern string) (reasons string) {
	w.t.Helper()
	testcluster.Await(w.t, 2*limit, func() error {
		out, stderr, _ := w.m.Try("service", "ps", "--no-trunc", "--filter", "desired-state=running", "--format", "{{.Error}}", service)
		if reasons = out; regexp.MustCompile(pattern).MatchString(out) {
			return nil
		}
		if w.interleaved(service) {
			w.t.Fatalf("%s has two writers", service)
		}
		table, _, _ := w.m.Try("service", "ps", "--no-trunc", service)
		return fmt.Errorf("no task of %s says %q:\n%s%s", service, pattern, table, stderr)
	})
	return reasons
}

// awaitHint waits until a task of the service waits for the host, and returns the command that the
// task's reason offers.
func (w *writerBed) awaitHint(service string, h *bed.Host) (command string) {
	w.t.Helper()
	pattern := "may still write to .*`wardenctl (node confirm-off " + h.Name + ")`"
	return regexp.MustCompile(pattern).FindStringSubmatch(w.awaitReason(service, pattern))[1]
}

// prefer has new tasks placed on one host, and not on the others. Running tasks stay.
func (w *writerBed) prefer(h *bed.Host, others ...*bed.Host) {
	w.t.Helper()
	for _, other := range others {
		w.run("node update --availability pause", other.Name)
	}
	w.run("node update --availability active", h.Name)
}

// managerOf returns the manager with which the host has its session.
func (w *writerBed) managerOf(h *bed.Host) (found *bed.Host) {
	w.t.Helper()
	testcluster.Await(w.t, limit, func() error {
		id, _, _ := h.Try("status", "--format", "{{.SessionManager}}")
		name, stderr, _ := w.m.Try("node", "inspect", "--format", "{{.Description.Hostname}}", strings.TrimSpace(id))
		i := slices.IndexFunc(w.managers, func(m *bed.Host) bool { return m.Name == strings.TrimSpace(name) })
		if i < 0 {
			return fmt.Errorf("the session of %s is with %q: %s", h.Name, id, stderr)
		}
		found = w.managers[i]
		return nil
	})
	return found
}

// leader returns the manager that leads.
func (w *writerBed) leader() (found *bed.Host) {
	w.t.Helper()
	testcluster.Await(w.t, limit, func() error {
		out, stderr, _ := w.m.Try("node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}")
		i := slices.IndexFunc(w.managers, func(m *bed.Host) bool { return strings.Contains(out, m.Name+" Leader") })
		if i < 0 || strings.Count(out, " Reachable") != len(w.managers)-1 {
			return fmt.Errorf("want a leader, and all other managers reachable:\n%s%s", out, stderr)
		}
		found = w.managers[i]
		return nil
	})
	return found
}

// managersBut returns the managers other than h.
func (w *writerBed) managersBut(h *bed.Host) []*bed.Host {
	return slices.DeleteFunc(slices.Clone(w.managers), func(other *bed.Host) bool { return other == h })
}
