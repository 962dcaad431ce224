// Package meter reads what a task uses from the files of its cgroup, v1 or v2, and from /proc. Both
// executors use it. It keeps no file open and runs nothing between two readings.
//
// A node reads all its tasks every few seconds while somebody watches, so each file counts: see
// BenchmarkRead.
package meter

import (
	"bytes"
	"cmp"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"warden/executor"
	"warden/internal/cgroups"
)

const (
	fileMax = 64 << 10 // bytes of one file; a longer file gives no figure
	// walkMax is the highest number of processes whose own counters of disk traffic are added up.
	walkMax = 256
	// noLimit is below the number with which cgroup v1 says that there is no memory limit.
	noLimit = 1 << 62
)

// Meter reads the figures of one task. The zero value is ready, and safe for concurrent use.
type Meter struct {
	once              sync.Once // sets the fields below
	cpu, memory, pids group
}

// group is the directory of a task in one hierarchy, or "" if the task has none there.
type group struct {
	dir string
	v2  bool
}

// Read returns the task's figures. The first reading calls locate, which returns the task's cgroup
// for each controller. netPID is a process in the task's own network namespace, or 0.
func (m *Meter) Read(locate func() map[string]string, netPID int) (u executor.Usage) {
	m.once.Do(func() {
		dirs := locate()
		of := func(dir string) group { return group{dir, cgroups.IsUnified(dir)} }
		m.memory, m.pids = of(dirs["memory"]), of(dirs["pids"])
		// Most v1 hosts mount cpuacct together with cpu. Every v2 cgroup counts processor time.
		m.cpu = of(cmp.Or(dirs[cgroups.Accounting], dirs["cpu"], dirs["memory"], dirs["pids"]))
	})
	r := readers.Get().(*reader)
	defer readers.Put(r)
	r.cpu(m.cpu, &u)
	r.memory(m.memory, &u)
	u.Processes = number(r.file(m.pids.dir, "pids.current"))
	r.disk(cmp.Or(m.pids, m.memory), &u)
	if netPID != 0 {
		u.ReceivedBytes, u.SentBytes = traffic(r.file("/proc/"+strconv.Itoa(netPID), "net/dev"))
	}
	return u
}

// reader is a buffer for one file at a time.
type reader [fileMax]byte

var readers = sync.Pool{New: func() any { return new(reader) }}

// file returns the content of a file, which is valid until the next call. It returns nil if the
// file cannot be read. Package os would make twice as many system calls.
func (r *reader) file(dir, name string) []byte {
	if dir == "" {
		return nil
	}
	fd, err := unix.Open(dir+"/"+name, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(fd)
	for size := 0; size < len(r); {
		n, err := unix.Read(fd, r[size:])
		if err != nil {
			break
		}
		if n == 0 {
			return r[:size]
		}
		size += n
	}
	return nil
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
func (r *reader) disk(g group, u *executor.Usage) {
	if g.v2 {
		if stat := r.file(g.dir, "io.stat"); stat != nil {
			u.DiskReadBytes, u.DiskWrittenBytes = deviceBytes(stat)
			return
		}
	}
	pids := bytes.Fields(bytes.Clone(r.file(g.dir, "cgroup.procs")))
	if len(pids) > walkMax {
		return
	}
	var read, written uint64
	for _, pid := range pids {
		io := r.file("/proc/"+string(pid), "io") // nil if the process has just exited
		if in, out := keyed(io, "read_bytes: "), keyed(io, "write_bytes: "); in != nil && out != nil {
			read, written = read+*in, written+*out
			u.DiskReadBytes, u.DiskWrittenBytes = &read, &written
		}
	}
}
