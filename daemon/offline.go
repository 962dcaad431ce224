package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"warden/agent"
	"warden/autolock"
	"warden/internal/durable"
)

// offlineLook is how often it is looked at the latest how long no manager was heard: timers stand still while the host sleeps, and its clock
// does not.
const offlineLook = 10 * time.Second

// instant is a moment by the clocks of the host.
type instant struct {
	Boot string        // ID of this run of the kernel
	Up   time.Duration // since its start, with the time that the host slept
	Wall time.Time     // it may be set, and counts only where the kernel was started anew
}

var bootID = sync.OnceValue(func() string {
	b, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(b))
})

// hostClock reads the clocks. CLOCK_BOOTTIME goes on while the host sleeps; CLOCK_MONOTONIC, which Go's own times and timers follow, does not.
func hostClock() instant {
	var up unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &up) // every kernel that Warden runs on has it
	return instant{bootID(), time.Duration(up.Nano()), time.Now().UTC().Round(0)}
}

// since returns the time from then to i. After a restart of the kernel it is the longer of its own time and what the wall clock says.
func (i instant) since(then instant) time.Duration {
	if i.Boot == then.Boot {
		return i.Up - then.Up
	}
	return max(i.Up, i.Wall.Sub(then.Wall))
}

// absence is what the file holds.
type absence struct {
	Limit time.Duration // in nanoseconds; 0: none
	Heard instant       // when a manager was last heard
	Cut   time.Time     `json:",omitzero"` // when the tasks had to end; zero: they go on
}

// offline implements agent.Offline.
type offline struct {
	path   string
	clock  func() instant
	logger *slog.Logger

	writing sync.Mutex // held across writes of the file; taken before mu

	mu      sync.Mutex // guards what follows; never held across I/O
	absence absence
	saved   absence
	cut     *agent.Cut    // nil: a manager was heard, or there is time left
	changed chan struct{} // closed and replaced when Await has to look again
}

func (d *Daemon) openOffline() *offline {
	return newOffline(d.dir.file(offlineFile), hostClock, d.logger)
}

// newOffline takes over what an earlier daemon has left at path.
func newOffline(path string, clock func() instant, logger *slog.Logger) *offline {
	o := &offline{path: path, clock: clock, logger: logger, changed: make(chan struct{})}
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, &o.absence)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		o.absence = absence{}
		logger.Error("failed to read the offline limit: tasks go on until a manager says it again", "path", path, "error", err)
	}
	o.saved = o.absence
	if !o.absence.Cut.IsZero() {
		o.cut = &agent.Cut{At: o.absence.Cut, Limit: o.absence.Limit}
	}
	return o
}

// Heard notes a word of a manager.
func (o *offline) Heard() {
	now := o.clock()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.absence.Heard, o.absence.Cut = now, time.Time{}
	if o.cut != nil {
		o.cut = nil
		o.wake()
	}
}

// SetLimit takes over the limit of the zone.
func (o *offline) SetLimit(limit time.Duration) {
	now := o.clock()
	o.mu.Lock()
	same := o.absence.Limit == limit
	if !same {
		o.absence = absence{Limit: limit, Heard: now}
		o.cut = nil
		o.wake()
	}
	o.mu.Unlock()
	if !same {
		o.save()
	}
}

// wake has Await look again. Called with mu held.
func (o *offline) wake() {
	close(o.changed)
	o.changed = make(chan struct{})
}

// Await returns the next cut after last. Meanwhile it keeps the file up to date, so that a daemon that dies loses a tenth of the limit at most.
func (o *offline) Await(ctx context.Context, last *agent.Cut) *agent.Cut {
	for {
		now := o.clock()
		o.mu.Lock()
		left := o.absence.Limit - now.since(o.absence.Heard)
		if o.absence.Limit > 0 && left <= 0 && o.cut == nil {
			o.cut = &agent.Cut{At: now.Wall, Limit: o.absence.Limit}
			o.absence.Cut = now.Wall
		}
		cut, limit, changed := o.cut, o.absence.Limit, o.changed
		behind := !o.absence.Cut.Equal(o.saved.Cut) || o.absence.Heard.since(o.saved.Heard) >= limit/10
		o.mu.Unlock()
		if cut != nil && cut != last {
			return cut // before it is stored: a disk that hangs must not keep tasks running
		}
		if limit > 0 && behind {
			o.save()
		}
		var look <-chan time.Time // without a limit, only a new one matters
		if limit > 0 {
			wait := min(limit/10, offlineLook)
			if left > 0 {
				wait = min(wait, left)
			}
			look = time.After(wait)
		}
		select {
		case <-look:
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// save writes the file; without a limit there is none.
func (o *offline) save() {
	o.writing.Lock()
	defer o.writing.Unlock()
	o.mu.Lock()
	now, saved := o.absence, o.saved
	o.mu.Unlock()
	if now == saved {
		return
	}
	var err error
	if now.Limit == 0 {
		err = durable.RemoveAll(o.path)
	} else if b, merr := json.Marshal(now); merr != nil {
		err = merr
	} else {
		err = durable.WriteFile(o.path, b, 0o600)
	}
	if err != nil {
		o.logger.Error("failed to store the offline limit: a restarted daemon counts from an older time", "error", err)
		return
	}
	o.mu.Lock()
	o.saved = now
	o.mu.Unlock()
}

// guardTasks ends the tasks of a locked manager once it is cut off for too long. They have no agent before, so that nothing else happens to them.
func (d *Daemon) guardTasks(kf *autolock.KeyFile) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	var network agent.Network
	if d.network != nil {
		network = d.network
	}
	offline := d.openOffline()
	a := agent.New(agent.Config{
		NodeID: kf.NodeID, ClusterID: kf.ClusterID, Executor: d.cfg.Executor, Network: network, Offline: offline, Logger: d.logger.With("part", "agent"),
		Dial: func(ctx context.Context, _ string) (net.Conn, string, error) { // it has no key to do so
			<-ctx.Done()
			return nil, "", ctx.Err()
		},
	})
	go func() {
		defer close(done)
		if offline.Await(ctx, nil) == nil {
			return
		}
		if err := a.Run(ctx); err != nil && ctx.Err() == nil {
			d.logger.Error("failed to end the tasks of this locked manager", "error", err)
		}
	}()
	d.set(func() { d.stop = func() { cancel(); <-done; offline.save() } })
}
