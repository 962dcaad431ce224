package health

import (
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Mark tells the processes of checks from those of the program, whatever they do: each process gets the oom_score_adj of the one that starts it, and
// none can lower its own below that without a right that tasks lack. That of checks is also the one that has the kernel end them first when memory runs out.
type Mark struct{ own *os.File }

// marked is the oom_score_adj of checks. No program is known to take it.
const marked = "997"

// sweepTime is how long the processes of a check have to end when they are killed.
const sweepTime = 2 * time.Second

// NewMark returns the mark for what this process starts, which is process 1 of a task. It belongs before the process gives up rights. Without one, as where /proc is
// read-only, only those processes of a check end with it that have stayed in its session.
func NewMark() *Mark {
	f, err := os.OpenFile("/proc/self/oom_score_adj", os.O_RDWR, 0)
	if err != nil {
		return &Mark{}
	}
	m := &Mark{f}
	if !m.set(m.get()) { // it could not go back
		f.Close()
		m.own = nil
	}
	return m
}

func (m *Mark) get() string {
	b := make([]byte, 16)
	n, _ := m.own.ReadAt(b, 0)
	return strings.TrimSpace(string(b[:n]))
}

func (m *Mark) set(value string) bool {
	_, err := m.own.WriteAt([]byte(value), 0)
	return err == nil
}

// give calls start, which starts a process, and has that marked.
func (m *Mark) give(start func() error) error {
	if m.own == nil {
		return start()
	}
	before := m.get()
	m.set(marked)
	defer m.set(before)
	return start()
}

// sweep kills all marked processes, and reports whether none is left.
func (m *Mark) sweep() bool {
	if m.own == nil {
		return true
	}
	stopped := map[int]bool{}
	for deadline := time.Now().Add(sweepTime); ; time.Sleep(time.Millisecond) {
		for more := true; more; { // until none is left that could start another
			more = false
			for _, pid := range m.find() {
				if !stopped[pid] {
					stopped[pid], more = true, true
					_ = unix.Kill(pid, unix.SIGSTOP)
				}
			}
		}
		if len(stopped) == 0 {
			return true
		}
		for pid := range stopped {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
		clear(stopped)
		if time.Now().After(deadline) {
			return false
		}
	}
}

// find returns the marked processes of the task.
func (m *Mark) find() (pids []int) {
	proc, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer proc.Close()
	names, _ := proc.Readdirnames(-1)
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil || pid == os.Getpid() {
			continue
		}
		if b, err := os.ReadFile("/proc/" + name + "/oom_score_adj"); err == nil && strings.TrimSpace(string(b)) == marked {
			pids = append(pids, pid)
		}
	}
	return pids
}
