package reads

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"warden/internal/chans"
)

// files lists the watched files. A program that reads key.pem also reads a certificate. A company
// certificate is replaced together with the SVID, so a read of either counts as one of the SVID.
var files = map[string]kind{
	"svid.pem": svid, "combined.pem": svid, "keystore.p12": svid, "pgjdbc.p12": svid,
	"company.pem": svid, "company-combined.pem": svid, "company.p12": svid,
	"bundle.pem": bundle, "truststore.p12": bundle,
}

// Watcher watches the tasks of one node. It has an inotify instance and a goroutine while it
// watches any task. The zero value is ready. Safe for concurrent use.
type Watcher struct {
	mu      sync.Mutex // guards all fields, and those of each Task
	events  *os.File   // the instance, or nil
	fd      int        // the descriptor of events; calling events.Fd would make reads block
	tasks   map[*Task][]int32
	watches map[int32]watch // by descriptor; tasks lists the descriptors of each task
}

// watch describes a watched file.
type watch struct {
	task    *Task
	version *Version
	kind    kind
	company bool // the file has the company certificate in place of the SVID
}

// Add returns the record of a task. adopted says that an earlier daemon has started the task. The
// caller must call Close when the task has ended.
func (w *Watcher) Add(adopted bool) *Task {
	return &Task{w: w, news: make(chan struct{}, 1), adopted: adopted, blind: adopted}
}

// add watches the files of a version, which are in dir. A watch holds no mount, so it does not keep
// the tmpfs alive.
func (w *Watcher) add(t *Task, v *Version, dir string) error {
	if w.events == nil {
		fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
		if err != nil {
			return fmt.Errorf("creating an inotify instance: %w (see the sysctl fs.inotify.max_user_instances)", err)
		}
		w.events, w.fd = os.NewFile(uintptr(fd), "inotify"), fd
		w.tasks, w.watches = map[*Task][]int32{}, map[int32]watch{}
		go w.listen(w.events) // ends when forget closes the instance
	}
	w.tasks[t] = slices.Clip(w.tasks[t]) // The entry must exist even if no watch can be added.
	for name, k := range files {
		switch wd, err := unix.InotifyAddWatch(w.fd, filepath.Join(dir, name), unix.IN_ACCESS|unix.IN_ONESHOT); {
		case errors.Is(err, unix.ENOENT): // Not every task has all files.
		case errors.Is(err, unix.ENOSPC):
			return errors.New("the node has no inotify watches left: raise the sysctl fs.inotify.max_user_watches")
		case err != nil:
			return fmt.Errorf("adding an inotify watch: %w", err)
		default:
			if _, known := w.watches[int32(wd)]; !known {
				w.tasks[t] = append(w.tasks[t], int32(wd))
			}
			w.watches[int32(wd)] = watch{t, v, k, strings.HasPrefix(name, "company")}
		}
	}
	return nil
}

// remove ends the task's watches of the versions whose number is lower than the given one.
func (w *Watcher) remove(t *Task, number uint64) {
	all, known := w.tasks[t]
	if !known {
		return
	}
	w.tasks[t] = slices.DeleteFunc(all, func(wd int32) bool {
		found, lives := w.watches[wd]
		if lives && found.version.number >= number {
			return false
		}
		if lives {
			// The kernel may just have removed the watch.
			_, _ = unix.InotifyRmWatch(w.fd, uint32(wd))
			delete(w.watches, wd)
		}
		return true
	})
}

// forget ends all watches of the task, and closes the instance after the last task.
func (w *Watcher) forget(t *Task) {
	w.remove(t, math.MaxUint64)
	if delete(w.tasks, t); len(w.tasks) == 0 && w.events != nil {
		w.events.Close()
		w.events = nil
	}
}

// listen takes the events of an instance until the instance is closed.
func (w *Watcher) listen(events *os.File) {
	buffer := make([]byte, 256*unix.SizeofInotifyEvent)
	for {
		n, err := events.Read(buffer)
		if err != nil {
			return
		}
		w.mu.Lock()
		// The events of a file have no name, so all have the same size.
		for event := range slices.Chunk(buffer[:n], unix.SizeofInotifyEvent) {
			if w.events == events {
				w.take(int32(binary.NativeEndian.Uint32(event)), binary.NativeEndian.Uint32(event[4:]))
			}
		}
		w.mu.Unlock()
	}
}

// take handles one event. Any event ends its watch, because all watches have IN_ONESHOT.
func (w *Watcher) take(wd int32, mask uint32) {
	if mask&unix.IN_Q_OVERFLOW != 0 {
		for t := range w.tasks {
			t.blind = true
			chans.Notify(t.news)
		}
		return
	}
	if found, lives := w.watches[wd]; lives && mask&unix.IN_ACCESS != 0 {
		found.task.saw(found.kind, found.version, found.company)
	}
	delete(w.watches, wd)
}
