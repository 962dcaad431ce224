// Package meter reads what a task uses from the files of its cgroup, v1 or v2, and from /proc. Both
// executors use it. It runs nothing while nobody asks.
//
// A node reads all its tasks every few seconds while somebody watches, so each file counts: see
// BenchmarkUsage in test/e2e.
package meter

import (
	"bytes"
	"cmp"
	"strconv"
	"sync"
	"time"

	"warden/executor"
	"warden/internal/cgroups"
)

const (
	// openFor is how long a task's files stay open after a reading. It is longer than the pause
	// between two readings of `wardenctl service stats`.
	openFor = 6 * time.Second
	// walkMax bounds the processes of a task whose disk counters are added up. With cgroup v1, a
	// task with more processes has no disk figures, and a task that an older Warden started may
	// lack CPU figures.
	walkMax = 256
	// cgroup v1 reports a number above noLimit if there is no memory limit.
	noLimit = 1 << 62
)

// Meter reads the figures of one task. The zero value is ready, and safe for concurrent use.
type Meter struct {
	mu                sync.Mutex // guards all fields
	located, closed   bool
	cpu, memory, pids group
	members           members
	reader            reader
	read, written     rising
	idle              *time.Timer // closes the open files
}

// rising keeps a sum of counters from falling. A counter disappears when its process is reaped
// outside the task, and Prometheus would read the lower sum as a counter reset.
type rising struct{ last, gone uint64 }

func (r *rising) next(sum *uint64) *uint64 {
	if sum == nil {
		return nil
	}
	r.gone += r.last - min(r.last, *sum)
	r.last = *sum
	return new(r.last + r.gone)
}

// group is the directory of a task in one hierarchy, or "" if the task has none there.
type group struct {
	dir string
	v2  bool
}

// Read returns the task's figures. The first reading calls locate, which returns the task's cgroup
// for each controller. netPID is a process in the task's own network namespace, or 0.
func (m *Meter) Read(locate func() map[string]string, netPID int) (u executor.Usage) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return u
	}
	if !m.located {
		dirs := locate()
		of := func(dir string) group { return group{dir, cgroups.IsUnified(dir)} }
		m.located, m.memory, m.pids = len(dirs) > 0, of(dirs["memory"]), of(dirs["pids"])
		// Most v1 hosts mount cpuacct together with cpu. Every v2 cgroup counts processor time.
		m.cpu = of(cmp.Or(dirs[cgroups.Accounting], dirs["cpu"], dirs["memory"], dirs["pids"]))
	}
	r := &m.reader
	r.reading(func() {
		r.cpu(m.cpu, &u)
		r.memory(m.memory, &u)
		u.Processes = number(r.file(m.pids.dir, "pids.current"))
		r.disk(cmp.Or(m.pids, m.memory), &m.members, &u)
		if netPID != 0 {
			u.ReceivedBytes, u.SentBytes = traffic(r.file("/proc/"+strconv.Itoa(netPID), "net/dev"))
		}
	})
	u.DiskReadBytes, u.DiskWrittenBytes = m.read.next(u.DiskReadBytes), m.written.next(u.DiskWrittenBytes)
	if m.idle == nil {
		m.idle = time.AfterFunc(openFor, m.rest)
	} else {
		m.idle.Reset(openFor)
	}
	return u
}

// rest closes the open files. The next reading opens them again.
func (m *Meter) rest() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reader.last.close()
	m.members = members{} // Other processes may have these PIDs by the next reading.
}

// Close ends the readings. Call it as soon as the task has ended, because an open file keeps the
// task's network namespace alive.
func (m *Meter) Close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed = true; m.idle != nil {
		m.idle.Stop()
	}
	m.reader.last.close()
}

func (r *reader) cpu(g group, u *executor.Usage) {
	if !g.v2 {
		u.CPUNanos = number(r.file(g.dir, "cpuacct.usage"))
	} else if u.CPUNanos = keyed(r.file(g.dir, "cpu.stat"), "usage_usec "); u.CPUNanos != nil {
		*u.CPUNanos *= 1000
	}
}

func (r *reader) memory(g group, u *executor.Usage) {
	used, limit, events, inactive := "memory.usage_in_bytes", "memory.limit_in_bytes", "memory.oom_control", "total_inactive_file "
	if g.v2 {
		used, limit, events, inactive = "memory.current", "memory.max", "memory.events", "inactive_file "
	}
	u.MemoryBytes = number(r.file(g.dir, used))
	u.InactiveFileBytes = keyed(r.file(g.dir, "memory.stat"), inactive)
	if u.MemoryBytes != nil && u.InactiveFileBytes != nil {
		*u.MemoryBytes -= min(*u.MemoryBytes, *u.InactiveFileBytes)
	}
	if n := number(r.file(g.dir, limit)); n != nil && *n < noLimit {
		u.MemoryLimitBytes = n
	}
	u.MemoryKills = keyed(r.file(g.dir, events), "oom_kill ")
}

// disk reads the counters of the v2 controller io. Without it, disk adds up the counters of the
// task's processes, which include those of the children that a process has reaped. The v1
// controller blkio is of no use: it misses buffered writes, and current kernels count nothing in it
// until somebody throttles the device.
func (r *reader) disk(g group, known *members, u *executor.Usage) {
	if g.v2 {
		if stat := r.file(g.dir, "io.stat"); stat != nil {
			u.DiskReadBytes, u.DiskWrittenBytes = deviceBytes(stat)
			return
		}
	}
	// Listing the processes is the most costly read. If none has exited and their number is the
	// same, the last list still holds.
	if u.Processes != nil && *u.Processes == known.count && r.sum(known.dirs, u) {
		return
	}
	*known, u.DiskReadBytes, u.DiskWrittenBytes = members{}, nil, nil
	pids := bytes.Fields(r.file(g.dir, "cgroup.procs"))
	if len(pids) > walkMax {
		return
	}
	for _, pid := range pids {
		known.dirs = append(known.dirs, "/proc/"+string(pid))
	}
	if r.sum(known.dirs, u); u.Processes != nil {
		known.count = *u.Processes
	}
}

// members holds the directories of a task's processes in /proc, and how many processes and threads
// the task had when they were listed.
type members struct {
	dirs  []string
	count uint64
}

// sum adds up the disk traffic of processes, and reports whether it could read all of them.
func (r *reader) sum(dirs []string, u *executor.Usage) (all bool) {
	var read, written uint64
	found := 0
	for _, dir := range dirs {
		io := r.file(dir, "io")
		if in, out := keyed(io, "read_bytes: "), keyed(io, "write_bytes: "); in != nil && out != nil {
			read, written, found = read+*in, written+*out, found+1
			u.DiskReadBytes, u.DiskWrittenBytes = &read, &written
		}
	}
	return found > 0 && found == len(dirs)
}
