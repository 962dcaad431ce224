package daemon

import (
	"math/bits"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/agent"
	"warden/api"
	"warden/executor"
	"warden/internal/diskspace"
)

const (
	// fullBytes is a little more than the room that the process executor keeps from tasks.
	fullBytes = 10 << 20
	// fullInodes is about the number of files that the start of a task creates.
	fullInodes = 16
)

// diskWait is how long a heartbeat or a status waits for statfs, which can hang on a network share.
const diskWait = 200 * time.Millisecond

// space is the size and the free room of a file system. A size of 0 means that there is no limit.
type space struct{ size, free, inodes, freeInodes int64 }

// judge returns the report on a disk, or nil if the disk has enough room. before is the last report
// on that disk. Each new report changes the node's record, so a disk leaves a state only when it
// has a quarter more room than that state's limit. vital is true for the disk of the state
// directory. Only that disk can be full, because each task needs it to start. Pure.
func (s space) judge(path string, vital bool, before *api.ShortDisk) *api.ShortDisk {
	limit := func(n int64, was bool) int64 {
		if was {
			return n + n/4
		}
		return n
	}
	wasBytes, wasInodes := before != nil && !before.Inodes, before.GetInodes()
	short := diskspace.ShortBytes(s.size)
	// The bound is the next power of two, but no more than the room at which the report ends.
	bound := min(max(int64(1)<<bits.Len64(uint64(s.free)), 1<<20), limit(short, true))
	if was := before.GetFreeBytes(); s.free < was && s.free >= was/4 {
		bound = was
	}
	now := &api.ShortDisk{Path: path, SizeBytes: s.size}
	switch {
	case vital && s.free < limit(min(fullBytes, s.size/8), wasBytes && before.Full()):
	case vital && s.inodes > 0 && s.freeInodes < limit(fullInodes, wasInodes && before.Full()):
		now.Inodes = true
	case s.free < limit(short, wasBytes):
		now.FreeBytes = bound
	case s.freeInodes < limit(diskspace.ShortInodes(s.inodes), wasInodes):
		now.Inodes, now.FreeBytes = true, max(s.size, 1)
	default:
		return nil
	}
	// The size of some file systems changes all the time, for example on ZFS.
	if before != nil && before.Inodes == now.Inodes && (before.FreeBytes == now.FreeBytes || now.Inodes && before.Full() == now.Full()) {
		return before
	}
	return now
}

// disks measures the file systems of a node. The zero value is ready to use.
type disks struct {
	mu    sync.Mutex       // guards the fields below
	busy  chan struct{}    // closed when the current measurement ends; nil if there is none
	short []*api.ShortDisk // replaced, never modified
	state space            // of the state directory
}

// look returns the short disks among those of the folders, and the space of the first folder, which
// is the state directory. If the measurement takes longer than diskWait, it returns the last one.
func (d *disks) look(folders []string) ([]*api.ShortDisk, space) {
	d.mu.Lock()
	if d.busy == nil {
		d.busy = make(chan struct{})
		go d.measure(folders, d.short) // ends when the file systems have answered
	}
	busy := d.busy
	d.mu.Unlock()
	select {
	case <-busy:
	case <-time.After(diskWait):
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.short, d.state
}

func (d *disks) measure(folders []string, before []*api.ShortDisk) {
	var short []*api.ShortDisk
	var state space
	var devices []uint64
	for i, folder := range folders {
		var st unix.Stat_t
		fs, err := diskspace.Of(folder)
		if err != nil || unix.Stat(folder, &st) != nil || slices.Contains(devices, uint64(st.Dev)) {
			continue
		}
		devices = append(devices, uint64(st.Dev))
		s := space{fs.Size, fs.Free, fs.Inodes, fs.FreeInodes}
		if i == 0 {
			state = s
		}
		path := warden.Cut(agent.OneLine(folder), warden.LabelKeyMax)
		var last *api.ShortDisk
		if at := slices.IndexFunc(before, func(b *api.ShortDisk) bool { return b.Path == path }); at >= 0 {
			last = before[at]
		}
		if report := s.judge(path, i == 0, last); report != nil && len(short) < api.ShortDisksMax {
			short = append(short, report)
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.busy)
	d.short, d.state, d.busy = short, state, nil
}

// lookAtDisks returns the node's short disks, and the space of its state directory.
func (rep *reporter) lookAtDisks() ([]*api.ShortDisk, space) {
	folders := []string{rep.dir.path}
	if e, able := rep.cfg.Executor.(executor.Folders); able {
		folders = append(folders, e.Folders()...)
	}
	return rep.disks.look(folders)
}

// shortDisk returns an error if a disk of this node is short of space.
func (rep *reporter) shortDisk() error {
	short, _ := rep.lookAtDisks()
	worst := (&api.NodeDescription{ShortDisks: short}).WorstDisk()
	if worst == nil {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeInternal, "", "%s", worst.Text()), rep.dir.makeRoom())
}
