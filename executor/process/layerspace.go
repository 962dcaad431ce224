package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
)

// A layer's file is sparse, so its file system can accept more than the node's disk can hold. The
// kernel finds that out only when it writes the data back. It then drops the data, and the task
// reads zeros. The supervisor prevents that in four ways:
//   - It withholds the blocks that the node's disk cannot back. A write then fails with ENOSPC, and
//     df in the task shows the true room.
//   - It writes new data back early, so that the data takes its room on the node's disk.
//   - While another writer could use up the room between two looks, it makes the file system
//     synchronous. A write then returns only when its data has room on the node's disk, or fails.
//   - It kills the task if a writeback fails all the same.

const (
	// layerMargin is the room, in bytes, that layers leave on the node's disk. It covers their own
	// metadata, and keeps the daemon and the logs working.
	layerMargin = 8 << 20
	// inodeBytes is the size of an inode in a layer. statfs does not count these bytes as used.
	inodeBytes = 256
	// The pause between two looks is the time in which fillRate, in bytes per second, would use up
	// the room, but at least lookMin and at most lookMax. It is lookBusy during a writeback. The
	// looks are all the CPU time that an idle task costs, so the pause can grow beyond lookMax: up
	// to the time for which the layer's usage has not changed, and at most to lookIdle.
	fillRate = 10 << 30
	lookBusy = 10 * time.Millisecond
	lookMin  = 100 * time.Millisecond
	lookMax  = time.Second
	lookIdle = 10 * time.Second
	// safeRoom is the room, in bytes, that fillRate uses up in lookMin. With less room, writes are
	// synchronous. They stay so until the room is twice as large.
	safeRoom = fillRate / int64(time.Second/lookMin)
)

// layer is a task's mounted file system on a loop device. A nil layer
// stands for a task without one.
type layer struct {
	file, device *os.File // the sparse file and its loop device
	top          *os.File // the top directory of the file system
	overlay      *os.File // the task's root directory
	settings     *os.File // reconfigures the file system; see fspick(2)
	knob         *os.File // reserved_clusters in sysfs; see ext4.rst in the kernel
	blank        int64    // the file's size on disk at the start, less the bytes then in use
	// the blocks that ext4 withholds by default, and those withheld at present
	least, held int64
	isSync      bool // whether writes are synchronous

	unwatch func() // ends the goroutines of watch, and waits for them
	failure error  // why watch killed the task; valid after unwatch
}

// usage says how much of a layer is in use.
type usage struct{ blocks, inodes uint64 }

// open opens the file system that is mounted on dir, and makes it fit the node's disk.
func (l *layer) open(dir string) (err error) {
	if l.top, err = os.Open(dir); err != nil {
		return err
	}
	fd, err := unix.Fspick(int(l.top.Fd()), "", unix.FSPICK_EMPTY_PATH|unix.FSPICK_CLOEXEC)
	if err != nil {
		return os.NewSyscallError("fspick", err)
	}
	l.settings = os.NewFile(uintptr(fd), "fspick")
	// The host's /sys may be read-only, as in a container.
	sys, err := detachedKernelFS("sysfs", kernelFiles&^unix.MOUNT_ATTR_RDONLY)
	if err != nil {
		return os.NewSyscallError("mounting sysfs", err)
	}
	defer sys.Close()
	name := filepath.Join("fs/ext4", filepath.Base(l.device.Name()), "reserved_clusters")
	if l.knob, err = openAt(sys, name, unix.O_RDWR); err != nil {
		return err
	}
	if _, err := fmt.Fscan(l.knob, &l.least); err != nil {
		return fmt.Errorf("reading %s: %w", name, err)
	}
	var file unix.Stat_t
	var fs unix.Statfs_t
	if err := errors.Join(unix.Fstat(int(l.file.Fd()), &file), unix.Fstatfs(int(l.top.Fd()), &fs)); err != nil {
		return err
	}
	l.held, l.blank = l.least, file.Blocks*512-int64(fs.Blocks-fs.Bfree)*fs.Bsize
	_, _, err = l.fit()
	return err
}

func openAt(dir *os.File, name string, flags int) (*os.File, error) {
	fd, err := unix.Openat(int(dir.Fd()), name, flags|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(fd), name), nil
}

// fit limits the file system to the bytes that its file has on the node's disk, plus the room that
// is left there. It returns the file system's usage, and the room in bytes that the node's disk
// will have left once all blocks in use are written back. If that room is short, fit makes writes
// synchronous.
func (l *layer) fit() (used usage, room int64, err error) {
	var file unix.Stat_t
	var node, fs unix.Statfs_t
	// In this order, a concurrent writeback makes the sum too small and never too large.
	err = errors.Join(unix.Fstat(int(l.file.Fd()), &file), unix.Fstatfs(int(l.file.Fd()), &node), unix.Fstatfs(int(l.top.Fd()), &fs))
	if err != nil {
		return used, 0, err
	}
	used, room = usage{fs.Blocks - fs.Bfree, fs.Files - fs.Ffree}, int64(node.Bavail)*node.Frsize-layerMargin
	if node.Blocks == 0 { // The node's file system has no size, like a tmpfs without a limit.
		room = 1 << 50
	}
	backed := file.Blocks*512 - l.blank - int64(used.inodes)*inodeBytes + room
	if held := max(l.least, int64(fs.Blocks)-max(backed, 0)/fs.Bsize); held != l.held {
		if _, err := l.knob.WriteAt(strconv.AppendInt(nil, held, 10), 0); err != nil {
			return used, room, err
		}
		l.held = held
	}
	if room = min(room, backed-int64(used.blocks)*fs.Bsize); room < safeRoom || room > 2*safeRoom {
		err = l.setSync(room < safeRoom)
	}
	return used, room, err
}

// setSync makes writes to the file system synchronous, or ends that. It also affects open files.
func (l *layer) setSync(isSync bool) error {
	if isSync == l.isSync {
		return nil
	}
	flag := "async"
	if isSync {
		flag = "sync"
	}
	err := unix.FsconfigSetFlag(int(l.settings.Fd()), flag)
	if err == nil {
		err = unix.FsconfigReconfigure(int(l.settings.Fd()))
	}
	if err == nil {
		l.isSync = isSync
	}
	return os.NewSyscallError("fsconfig "+flag, err)
}

// lost returns an error if the kernel could not write data or metadata back. It starts no write.
func (l *layer) lost() error {
	// A volatile overlay syncs nothing, but reports each writeback error of its upper file system
	// (see overlayfs.rst in the kernel). The metadata is in the device's own cache.
	err := unix.Fsync(int(l.overlay.Fd()))
	if err == nil {
		err = unix.SyncFileRange(int(l.device.Fd()), 0, 1, unix.SYNC_FILE_RANGE_WAIT_BEFORE)
	}
	return err
}

// watch keeps the file system within the node's disk until end is called. It calls kill if the task
// has lost data. root is the task's root.
func (l *layer) watch(root *os.File, kill func()) (err error) {
	if l == nil {
		return nil
	}
	if l.overlay, err = openAt(root, ".", unix.O_RDONLY|unix.O_DIRECTORY); err != nil {
		return warden.Recode(warden.CodeInternal, "watching the task's file system", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	l.unwatch = func() { cancel(); running.Wait() }
	running.Go(func() { // ends with ctx
		if l.failure = l.look(ctx, &running); l.failure != nil {
			kill()
		}
	})
	return nil
}

// look is the loop of watch. It returns nil when ctx ends, and an error when data is lost.
func (l *layer) look(ctx context.Context, running *sync.WaitGroup) error {
	var written usage      // the usage at the start of the last writeback
	var writing chan error // gets the result of the current writeback; nil if there is none
	changed := time.Now()  // the start of the last writeback
	timer := time.NewTimer(lookMin)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-writing:
			if err != nil {
				return err
			}
			writing = nil
			timer.Reset(lookMin)
			continue
		case <-timer.C:
		}
		if err := l.lost(); err != nil {
			return err
		}
		wasSync := l.isSync
		used, room, _ := l.fit() // After an error, the last limit stays, and lost still works.
		if l.isSync && !wasSync {
			// Force a writeback: writes to blocks that were allocated earlier do not show in used.
			written = usage{}
		}
		if writing == nil && used != written {
			result := make(chan error, 1)
			written, writing, changed = used, result, time.Now()
			running.Go(func() { result <- unix.Syncfs(int(l.top.Fd())) })
		}
		pause := lookPause(room, time.Since(changed))
		if writing != nil {
			pause = lookBusy
		}
		timer.Reset(pause)
	}
}

// lookPause returns the pause before the next look at a layer whose usage has not changed for idle.
func lookPause(room int64, idle time.Duration) time.Duration {
	fillTime := time.Duration(room/(fillRate/1000)) * time.Millisecond
	return min(max(fillTime, lookMin), max(idle, lookMax), lookIdle)
}

// end releases the file system of a task that has ended. If the task has lost data, end says so in
// exit, also if the program has reported success.
func (l *layer) end(exit *executor.Exit) {
	if l == nil {
		return
	}
	defer l.close()
	if l.unwatch == nil {
		return
	}
	if l.unwatch(); l.failure == nil {
		l.failure = l.lost()
	}
	if l.failure != nil && exit.Error == "" {
		exit.Error = "the node's disk is full or broken, so data that the task wrote to its root file system was lost: " + l.failure.Error()
	}
}

func (l *layer) close() {
	if l != nil {
		closeAll([]*os.File{l.overlay, l.top, l.settings, l.knob, l.device, l.file})
	}
}
