package docker

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"
	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/internal/durable"
)

// The engine deletes a container's writable layer only together with the container and its log. An
// ended task with a large layer therefore moves its log to its own directory, and sheds its
// container.

const (
	// savedLogFile, in a task's directory, holds the engine's log stream of a container that was
	// shed.
	savedLogFile = "log"
	// shedPause is the time from a task's end to the shedding. Many tasks are removed sooner.
	shedPause = 3 * time.Second
	// shedPauseMax is the longest pause between attempts while the engine does not answer.
	shedPauseMax = time.Minute
	// shedBytes is the size of the smallest layer that is worth shedding.
	shedBytes = 1 << 20
	// shedLogMax is the size of the largest log that is moved. The log passes through memory.
	shedLogMax = 64 << 20
)

// shedTurn lets one task at a time shed, because the engine walks a layer to learn its size.
var shedTurn = make(chan struct{}, 1)

// shedding is the state of a task's shedding. The zero value is ready to use.
type shedding struct {
	swap sync.Mutex // held while neither the container nor the saved log may exist

	mu     sync.Mutex // guards cancel
	cancel func()     // calls the shedding off, or waits for its end; nil before the task has ended
}

// shedLater starts the timer for shed. While the engine is down or hangs, shed is tried again with
// a back-off. The task must have its exit status.
func (t *task) shedLater() {
	ctx, cancel := context.WithCancel(context.Background())
	var attempt sync.Mutex // held during each attempt
	var after func(pause time.Duration)
	after = func(pause time.Duration) {
		time.AfterFunc(pause, func() {
			attempt.Lock()
			defer attempt.Unlock()
			err := t.shedInTurn(ctx)
			switch code := warden.CodeOf(err); {
			case err == nil || ctx.Err() != nil || code == warden.CodeNotFound:
			case code == warden.CodeUnavailable || code == warden.CodeTimeout:
				after(min(2*pause, shedPauseMax))
			default:
				t.e.logger.Warn("could not delete the writable layer of an ended task", "task_id", t.id, "error", err)
			}
		})
	}
	after(shedPause)
	t.shedding.mu.Lock()
	defer t.shedding.mu.Unlock()
	t.shedding.cancel = func() {
		cancel()
		attempt.Lock() // waits for an attempt that has begun
		defer attempt.Unlock()
	}
}

// shedInTurn waits for shedTurn and calls shed. It does nothing if ctx has ended.
func (t *task) shedInTurn(ctx context.Context) error {
	select {
	case shedTurn <- struct{}{}:
		defer func() { <-shedTurn }()
	case <-ctx.Done():
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return t.shed(ctx)
}

// stop returns when the shedding has ended or will never begin.
func (s *shedding) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cancel != nil {
		s.cancel()
	}
}

// shed saves the log of an ended task and removes its container. It keeps a container with a small
// layer. It also keeps a container with anonymous volumes, whose data an operator may still want.
func (t *task) shed(ctx context.Context) error {
	dir := t.e.taskDir(t.id)
	if _, err := os.Stat(dir); err != nil { // Another handle has removed the task.
		return nil
	}
	var log []byte
	worthwhile := false
	err := t.e.engine.call(ctx, workTime, "saving the container's log", func(ctx context.Context, cli *client.Client) error {
		r, err := cli.ContainerInspect(ctx, t.record.Container, client.ContainerInspectOptions{Size: true})
		c := r.Container
		if err != nil || c.SizeRw == nil || *c.SizeRw < shedBytes || c.State == nil || c.State.Running ||
			slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.Type == mount.TypeVolume }) {
			return err
		}
		stream, err := cli.ContainerLogs(ctx, t.record.Container, client.ContainerLogsOptions{ShowStdout: true, ShowStderr: true, Timestamps: true})
		if err != nil {
			return err
		}
		defer stream.Close()
		log, err = io.ReadAll(io.LimitReader(stream, shedLogMax+1))
		worthwhile = len(log) <= shedLogMax
		return err
	})
	if err != nil || !worthwhile {
		return err
	}
	save := func() error {
		t.mu.Lock()
		defer t.mu.Unlock()
		return errors.Join(t.save(), durable.WriteFile(filepath.Join(dir, savedLogFile), log, 0o600))
	}
	t.shedding.swap.Lock()
	defer t.shedding.swap.Unlock()
	// If the layer has filled the disk that the log needs, the layer must go first.
	unsaved := save()
	if unsaved != nil && !(errors.Is(unsaved, unix.ENOSPC) && t.e.sharesDisk(ctx)) {
		return unsaved
	}
	if err = t.e.engine.remove(ctx, t.record.Container); unsaved != nil {
		err = errors.Join(err, save())
	}
	return err
}

// sharesDisk reports whether the engine's data root is on the disk of the executor's directory.
func (e *Executor) sharesDisk(ctx context.Context) bool {
	f, err := e.engine.facts(ctx)
	var ours, theirs unix.Stat_t
	return err == nil && unix.Stat(e.dir, &ours) == nil && unix.Stat(f.root, &theirs) == nil && ours.Dev == theirs.Dev
}

// readSaved passes the saved log to f, without the lines that the reader has passed on already. It
// returns nil if there is no saved log.
func (r *logReader) readSaved(o executor.LogOptions) error {
	const op = "reading the saved log"
	r.t.shedding.swap.Lock()
	file, err := os.Open(filepath.Join(r.t.e.taskDir(r.t.id), savedLogFile))
	r.t.shedding.swap.Unlock()
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	defer file.Close()
	if r.idle, r.before = nil, 0; !r.resume() && o.Tail >= 0 {
		r.before = -o.Tail
		for in := bufio.NewReader(file); ; r.before++ {
			if _, _, err := r.next(in); err != nil {
				break // frames reports the error
			}
		}
		if _, err := file.Seek(0, io.SeekStart); err != nil {
			return warden.Recode(warden.CodeInternal, op, err)
		}
	}
	if _, err = r.frames(file); r.stopped != nil {
		return r.stopped
	}
	return warden.Recode(warden.CodeInternal, op, err)
}
