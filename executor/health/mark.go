package health

import (
	"os"
	"strings"
)

// Mark distinguishes the processes of health checks from those of the program by a special
// oom_score_adj. Every process inherits this value from its parent and keeps it even if it leaves
// the check's session. The value is high, so the kernel also kills checks first when memory runs
// out.
type Mark struct{ own *os.File }

// marked is the oom_score_adj of checks. No known program uses this value.
const marked = "997"

// ofProgram is the oom_score_adj that both executors give a task's program.
const ofProgram = "500"

// NewMark returns a Mark for the children of this process, which must be a task's runner. Call
// it before the process drops its privileges. If marking is impossible, for example because /proc
// is read-only, the Mark does nothing. The processes that stay in a check's process group are then
// killed when the check ends.
func NewMark() *Mark {
	f, err := os.OpenFile("/proc/self/oom_score_adj", os.O_RDWR, 0)
	if err != nil {
		return &Mark{}
	}
	m := &Mark{f}
	// Without write access, give could not restore the original value.
	if !m.set(m.get()) {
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

// give calls start, and marks the process that start creates.
func (m *Mark) give(start func() error) error { return m.with(marked, start) }

// AsProgram calls start, and gives the process that start creates the oom_score_adj of the task's
// program. No sweep kills that process. Like the start of a check, AsProgram must be called within
// confine.Reaper.Start.
func (m *Mark) AsProgram(start func() error) error { return m.with(ofProgram, start) }

func (m *Mark) with(value string, start func() error) error {
	if m.own == nil {
		return start()
	}
	before := m.get()
	m.set(value)
	defer m.set(before)
	return start()
}
