package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"warden/agent"
	"warden/autolock"
	"warden/identity/workloadapi"
	"warden/internal/durable"
	"warden/internal/host"
)

// offlineLook is the longest interval between two checks of the offline limit. A single long timer
// would fire too late, because timers stop while the host is suspended.
const offlineLook = 10 * time.Second

// instant is a point in time, as read from the host's clocks.
type instant struct {
	Boot string        // the kernel's boot ID
	Up   time.Duration // time since boot, including time spent suspended
	Wall time.Time     // used only across reboots, because the wall clock can be set
}

var bootID = sync.OnceValue(host.BootID)

// hostClock returns the current instant. It reads CLOCK_BOOTTIME, which keeps counting while the
// host is suspended. Go's times and timers use CLOCK_MONOTONIC, which does not.
func hostClock() instant {
	var up unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &up) // Every supported kernel has this clock.
	return instant{bootID(), time.Duration(up.Nano()), time.Now().UTC().Round(0)}
}

// since returns the time that has passed between then and i. If the host has rebooted in between,
// it returns the uptime or the difference of the wall clocks, whichever is longer.
func (i instant) since(then instant) time.Duration {
	if i.Boot == then.Boot {
		return i.Up - then.Up
	}
	return max(i.Up, i.Wall.Sub(then.Wall))
}

// absence is the content of offlineFile.
type absence struct {
	// Limit is how long tasks may run without contact with a manager, in nanoseconds. 0 means no
	// limit.
	Limit time.Duration
	// Heard is the time of the last contact with a manager.
	Heard instant
	// Cut is when the limit ran out and the tasks had to end. It is zero while they may run.
	Cut time.Time `json:",omitzero"`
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
	cut     *agent.Cut    // nil unless the limit has run out since the last contact
	changed chan struct{} // closed and replaced to wake Await
	unread  string        // why the file could not be read; "" once a manager has sent the limit
	unsaved string        // why the file lacks the current limit, or ""
}

func (d *Daemon) openOffline() *offline {
	o := newOffline(d.dir.file(offlineFile), hostClock, d.logger)
	d.report.offline.Store(o)
	return o
}

// newOffline restores the state that an earlier daemon stored at path.
func newOffline(path string, clock func() instant, logger *slog.Logger) *offline {
	o := &offline{path: path, clock: clock, logger: logger, changed: make(chan struct{})}
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, &o.absence)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		o.absence, o.unread = absence{}, err.Error()
		logger.Error("failed to read the offline limit: tasks go on until a manager says it again", "path", path, "error", err)
	}
	o.saved = o.absence
	if !o.absence.Cut.IsZero() {
		o.cut = &agent.Cut{At: o.absence.Cut, Limit: o.absence.Limit}
	}
	return o
}

// Heard records a contact with a manager.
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

// SetLimit sets the offline limit, which comes from the node's zone.
func (o *offline) SetLimit(limit time.Duration) {
	now := o.clock()
	o.mu.Lock()
	o.unread = ""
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

// wake makes Await check the limit again. The caller holds mu.
func (o *offline) wake() {
	close(o.changed)
	o.changed = make(chan struct{})
}

// Await waits until the offline limit runs out, and returns a Cut other than last. It returns nil
// when ctx ends. While it waits it keeps the file up to date, so that the stored time of the last
// contact is behind by at most a tenth of the limit.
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
		behind := o.saved.Limit != limit || !o.absence.Cut.Equal(o.saved.Cut) || o.absence.Heard.since(o.saved.Heard) >= limit/10
		o.mu.Unlock()
		if cut != nil && cut != last {
			// Return before saving, so that a hanging disk cannot keep tasks running.
			return cut
		}
		if limit > 0 && behind {
			o.save()
		}
		var look <-chan time.Time // Without a limit, no polling is needed.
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

// save writes the file if its content has changed. Without a limit, it deletes the file.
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
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unsaved = ""
	if err == nil {
		o.saved = now
	} else if now.Limit > 0 && now.Limit != saved.Limit { // An older time only ends tasks sooner.
		// The whole error names a random file, and managers store each change of a reason.
		cause := unix.EIO
		errors.As(err, &cause)
		o.unsaved = "writing " + o.path + ": " + cause.Error()
	}
}

// failures returns why the limit could not be read, and why it could not be stored. o may be nil.
func (o *offline) failures() (unread, unsaved string) {
	if o == nil {
		return "", ""
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.unread, o.unsaved
}

// guardTasks ends the tasks of a locked node when the offline limit runs out. It runs an agent
// only at that moment. Until then, the tasks only get the Workload API, which needs no key.
func (d *Daemon) guardTasks(kf *autolock.KeyFile) {
	offline := d.openOffline()
	a := agent.New(agent.Config{
		NodeID: kf.NodeID, ClusterID: kf.ClusterID, Executor: d.cfg.Executor, Network: d.network.running,
		Offline: offline, Logger: d.logger.With("part", "agent"),
		WorkloadAPI: workloadapi.New(d.logger.With("part", "workload-api")),
		// The agent only wipes the view of the zone, so the zone does not matter.
		ReadAPI: d.newReadAPI(kf.NodeID, kf.ClusterID), Zone: func() string { return "" },
		// A locked node has no key to dial with.
		Dial: func(ctx context.Context, _ string) (net.Conn, string, error) {
			<-ctx.Done()
			return nil, "", ctx.Err()
		},
	})
	stop := background(context.Background(), func(ctx context.Context) {
		stopServing := background(ctx, func(before context.Context) {
			if err := a.ServeIdentities(before); err != nil && before.Err() == nil {
				d.logger.Warn("failed to serve the Workload API while this node is locked", "error", err)
			}
		})
		cut := offline.Await(ctx, nil)
		if stopServing(); cut == nil {
			return
		}
		if err := a.Run(ctx); err != nil && ctx.Err() == nil {
			d.logger.Error("failed to end the tasks of this locked node", "error", err)
		}
	})
	d.stop = func() { stop(); offline.save() }
}
