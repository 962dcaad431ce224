// Package proclist lists the processes of a task from the node's /proc. Both executors use it. It
// runs no program, and shows no process and no ID from outside the task. Reference: proc(5).
package proclist

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
)

const (
	commandMax  = 1000                  // bytes of a command line
	fileMax     = 1 << 20               // bytes of another file; status lists up to 65,536 groups
	tick        = 10 * time.Millisecond // the unit of times in stat
	ptsMajor    = 136
	overflowUID = 65534 // how the kernel shows a user that a namespace does not map
)

// ErrEnded is the answer for a task that has ended.
var ErrEnded = warden.Errorf(warden.CodeConflict, "", "the task has ended")

// scanning is held while /proc is scanned, so that all callers together use at most one processor.
var scanning sync.Mutex

// process holds the facts about one process. pid and parent are IDs of the node.
type process struct {
	pid, parent  int
	name         string
	terminal     uint64
	started, cpu time.Duration // started counts from the boot
	inner        []string      // its ID in each PID namespace, from the node's inwards
	uid          uint32
	commandLine  string
}

// OfContainer lists a container, whose process 1 has the ID pid on the node. It implements
// executor.ProcessLister. The caller must check afterwards that the process has not exited.
func OfContainer(pid, limit int) ([]executor.Process, int, error) { return list(pid, 0, 0, limit) }

// OfSupervisor is like OfContainer, for a supervisor outside the task. The task's PID namespace is
// one level below the supervisor's, or two levels if the program is process 1.
func OfSupervisor(pid, limit int) ([]executor.Process, int, error) { return list(pid, 1, 2, limit) }

// list lists root and its descendants in the task's PID namespace. That is the deepest namespace
// between least and most levels below root's.
func list(root, least, most, limit int) (shown []executor.Process, omitted int, err error) {
	family, err := scan(root)
	if err != nil {
		return nil, 0, warden.Recode(warden.CodeInternal, "listing processes", err)
	}
	var read []*process
	for i, p := range family {
		if len(read) == limit+most { // Up to most of these are outside the task.
			omitted = len(family) - i
			break
		}
		if p.describe() {
			read = append(read, p)
		}
	}
	if len(read) == 0 || read[0].pid != root {
		return nil, 0, ErrEnded
	}
	outer := len(read[0].inner) - 1
	level := outer + least
	for _, p := range read {
		level = max(level, min(len(p.inner)-1, outer+most))
	}
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) // Every kernel has this clock.
	ids := map[int]uint32{}
	for _, p := range read { // Parents come first.
		if len(p.inner) <= level {
			continue
		}
		ids[p.pid] = uint32(number(p.inner[level]))
		s := executor.Process{PID: ids[p.pid], ParentPID: ids[p.parent], UID: p.uid, Age: time.Duration(now.Nano()) - p.started, CPU: p.cpu,
			Command: strings.ToValidUTF8(cmp.Or(p.commandLine, "["+p.name+"]"), "?")}
		if unix.Major(p.terminal) == ptsMajor {
			s.Terminal = fmt.Sprint("pts/", unix.Minor(p.terminal))
		}
		shown = append(shown, s)
	}
	slices.SortFunc(shown, func(a, b executor.Process) int { return cmp.Compare(a.PID, b.PID) })
	kept := min(len(shown), limit)
	return shown[:kept], omitted + len(shown) - kept, nil
}

// scan returns root and its descendants, with each parent before its children.
func scan(root int) (family []*process, err error) {
	scanning.Lock()
	defer scanning.Unlock()
	proc, err := os.OpenRoot("/proc")
	if err != nil {
		return nil, err
	}
	defer proc.Close()
	entries, err := os.ReadDir("/proc")
	children := map[int][]*process{}
	for _, entry := range entries {
		pid := int(number(entry.Name()))
		if pid == 0 {
			continue
		}
		if p := parseStat(pid, file(proc, entry.Name()+"/stat", fileMax)); p != nil && pid == root {
			family = append(family, p)
		} else if p != nil {
			children[p.parent] = append(children[p.parent], p)
		}
	}
	for i := 0; i < len(family); i++ {
		for _, child := range children[family[i].pid] {
			// A child that is older than its parent belongs to an earlier process with that ID.
			if child.started >= family[i].started {
				family = append(family, child)
			}
		}
	}
	return family, err
}

// parseStat returns nil if the text is not a whole file stat. A process chooses its own name, so
// the name ends at the last parenthesis.
func parseStat(pid int, text string) *process {
	const parent, terminal, user, system, start = 1, 4, 11, 12, 19 // counted from the state
	open, end := strings.IndexByte(text, '('), strings.LastIndexByte(text, ')')
	fields := strings.Fields(text[end+1:])
	if open < 0 || end < open || len(fields) <= start {
		return nil
	}
	return &process{pid: pid, parent: int(number(fields[parent])), name: text[open+1 : end], terminal: number(fields[terminal]),
		started: time.Duration(number(fields[start])) * tick, cpu: time.Duration(number(fields[user])+number(fields[system])) * tick}
}

// describe reads the other facts, and reports whether the process still exists. The open directory
// stays with one process, so a process that has taken over the ID is not mistaken for it.
func (p *process) describe() bool {
	dir, err := os.OpenRoot("/proc/" + strconv.Itoa(p.pid))
	if err != nil {
		return false
	}
	defer dir.Close()
	if now := parseStat(p.pid, file(dir, "stat", fileMax)); now == nil || now.started != p.started {
		return false
	}
	for line := range strings.Lines(file(dir, "status", fileMax)) {
		switch fields := strings.Fields(line); {
		case len(fields) > 1 && fields[0] == "NSpid:":
			p.inner = fields[1:]
		case len(fields) > 2 && fields[0] == "Uid:":
			p.uid = innerUID(number(fields[2]), file(dir, "uid_map", fileMax))
		}
	}
	p.commandLine = strings.ReplaceAll(strings.TrimRight(file(dir, "cmdline", commandMax), "\x00"), "\x00", " ")
	return len(p.inner) > 0
}

// ownUIDMap is the file uid_map of this process.
var ownUIDMap = sync.OnceValue(func() string {
	text, _ := os.ReadFile("/proc/self/uid_map")
	return string(text)
})

// innerUID translates a user ID of the node with the file uid_map of a process.
func innerUID(uid uint64, uidMap string) uint32 {
	if uidMap == ownUIDMap() { // The process has no user namespace of its own.
		return uint32(uid)
	}
	for line := range strings.Lines(uidMap) {
		if f := strings.Fields(line); len(f) == 3 && uid >= number(f[1]) && uid-number(f[1]) < number(f[2]) {
			return uint32(number(f[0]) + uid - number(f[1]))
		}
	}
	return overflowUID
}

// file returns the first bytes of a file, or "" if its process has exited.
func file(dir *os.Root, name string, limit int64) string {
	f, err := dir.Open(name)
	if err != nil {
		return ""
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, limit))
	return string(text)
}

// number returns 0 for a text that is no number.
func number(text string) uint64 {
	n, _ := strconv.ParseUint(text, 10, 64)
	return n
}
