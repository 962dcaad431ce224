package netshare

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// silentFile is the file in a task's directory that has a line for each silent server. It does not
// exist until a server has been silent.
const silentFile = "silent-servers"

// askPause is how long the mounter waits before it checks again that a share's server answers.
const askPause = 5 * time.Second

// SilentServers returns the servers that have not answered the mounter of the task in dir for
// silenceMax, sorted. It reads only a local file.
func SilentServers(dir string) []string {
	text, _ := os.ReadFile(filepath.Join(dir, silentFile))
	return strings.Fields(string(text))
}

// isAnswer reports whether the result of a call came from the server. A refusal is an answer too.
// Other errors come from a kernel that has given up waiting, as it does for CIFS and soft mounts.
func isAnswer(err error) bool {
	return slices.Contains([]error{nil, unix.EACCES, unix.EPERM, unix.ENOENT, unix.ESTALE}, err)
}

// watch finds the silent servers among those of a running task. One goroutine uses it.
type watch struct {
	path    string
	noted   string // the content of the file
	probes  []*probe
	stopped chan struct{}
}

// probe is the state of the questions to one share.
type probe struct {
	server string
	since  atomic.Pointer[time.Time] // of the first question without an answer, or nil
}

func newWatch(dir string) *watch {
	return &watch{path: filepath.Join(dir, silentFile), stopped: make(chan struct{})}
}

// add starts to ask a share of the server. Only one call of ask waits at a time.
func (w *watch) add(server string, ask func() error) {
	p := &probe{server: server}
	w.probes = append(w.probes, p)
	go func() { // ends after stop, once ask has returned
		for {
			select {
			case <-w.stopped:
				return
			case <-time.After(askPause):
			}
			p.since.CompareAndSwap(nil, new(time.Now()))
			if isAnswer(ask()) {
				p.since.Store(nil)
			}
		}
	}()
}

// note brings the file up to date. If that fails, as on a full disk, the next call tries again.
func (w *watch) note() {
	var silent []string
	for _, p := range w.probes {
		if since := p.since.Load(); since != nil && time.Since(*since) >= silenceMax {
			silent = append(silent, p.server+"\n")
		}
	}
	slices.Sort(silent)
	text, draft := strings.Join(slices.Compact(silent), ""), w.path+".new"
	if text != w.noted && os.WriteFile(draft, []byte(text), 0o600) == nil && os.Rename(draft, w.path) == nil {
		w.noted = text
	}
}

// stop ends the questions.
func (w *watch) stop() { close(w.stopped) }
