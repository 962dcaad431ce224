//go:build linux

package image

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"time"

	"warden"
	"warden/internal/fairshare"
	"warden/internal/sandbox"
)

// attemptsMax is how many download processes may fail before the call that needs them fails.
const attemptsMax = 3

// processes limits the download processes for each server. Images in files count as one server.
// There is no total, because a silent registry could then delay the pulls from other registries.
// The limit exceeds a manager's 16 lookups plus a node's 8 starting tasks. Only tasks with a
// network share can reach it, because the agent stops counting them after a second.
var processes = &fairshare.Limit{Each: 32}

// childTimes holds the timeouts that detect a hanging download process.
var childTimes = struct {
	probe  time.Duration // between two probes
	answer time.Duration // for the answer to a probe
	output time.Duration // for a job's next output; outlasts all attempts to resume a download
}{time.Second, 15 * time.Second, 15 * time.Minute}

// inherited lists the variables of the environment that a download process gets.
var inherited = []string{"HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy", "NO_PROXY", "no_proxy",
	"SSL_CERT_FILE", "SSL_CERT_DIR", "GODEBUG"}

// withWorker calls try with a worker that lasts for this call. If the worker's process dies, hangs,
// floods or lies, withWorker calls try again with a new one.
func withWorker(ctx context.Context, t target, try func(worker) error) error {
	if !confined {
		return try(newDirect(t))
	}
	release, err := processes.Wait(ctx, t.Server, 1)
	if err != nil {
		return err
	}
	defer release()
	for n := 1; ; n++ {
		c := &child{target: t}
		c.life, c.end = context.WithCancelCause(ctx)
		c.process = sync.OnceValues(c.start)
		err := try(c)
		failed := err != nil && c.life.Err() != nil && ctx.Err() == nil
		c.end(nil)
		c.watching.Wait()
		if failed && t.logger != nil {
			t.logger.Warn("ended the process of an image download", "image", t.Image, "attempt", n, "error", err, "exit", c.exit)
		}
		if !failed || n == attemptsMax {
			return err
		}
	}
}

// child is the worker that passes its jobs to a download process. The first job starts the process.
type child struct {
	target
	process func() (*sandbox.Child, error)

	life     context.Context // its end kills the process, and its cause is the error of all jobs
	end      context.CancelCauseFunc
	watching sync.WaitGroup
	exit     error // how the process has ended; valid after watching is done
}

func (c *child) reject(why error) error {
	// The cause is not wrapped, because callers would mistake its EOF or errno for a file's error.
	c.end(warden.Errorf(warden.CodeUnavailable, "", "the process of the download failed: %v", why))
	return context.Cause(c.life)
}

// start starts the process, and tells it the target.
func (c *child) start() (*sandbox.Child, error) {
	o := sandbox.Options{Env: []string{fmt.Sprint("GOMAXPROCS=", min(runtime.GOMAXPROCS(0), unpacking+1))}}
	if c.Server != "" {
		o.Args = []string{onlineArg}
		for _, name := range inherited {
			o.Env = append(o.Env, name+"="+os.Getenv(name))
		}
	}
	p, err := download.Start(o)
	if err != nil {
		return nil, fmt.Errorf("starting it: %w", err)
	}
	p.Timeout = childTimes.answer
	c.watching.Go(func() {
		<-c.life.Done()
		c.exit = p.Stop()
	})
	c.watching.Go(func() {
		for warden.Sleep(c.life, childTimes.probe) {
			if err := p.Probe(); err != nil {
				_ = c.reject(err)
			}
		}
	})
	data := formatTarget(c.target)
	defer clear(data)
	_, err = p.Call(sandbox.Message{Data: data})
	return p, err
}

func (c *child) do(ctx context.Context, j job) (io.ReadCloser, error) {
	socket, err := c.send(ctx, j)
	if err != nil {
		if j.input != nil {
			j.input.Close()
		}
		return nil, c.reject(err)
	}
	r := &running{child: c, ctx: ctx, socket: socket, frames: newFrameReader(socket), unread: make(chan error, 1)}
	r.forget = context.AfterFunc(ctx, func() { socket.Close() })
	if j.input != nil {
		r.feeding.Go(func() { r.feed(j.input) }) // ends with the input or the socket
	}
	return r, nil
}

// send passes a job to the process, and returns the socket for the job's input and output.
func (c *child) send(ctx context.Context, j job) (*os.File, error) {
	p, err := c.process()
	if err != nil {
		return nil, err
	}
	// Only the process knows which host is silent. It times out first, so that it can name the
	// host.
	if end, ok := ctx.Deadline(); ok && (j.Kind == configJob || j.Kind == touchJob) {
		j.Timeout = time.Until(end) - min(time.Until(end)/4, time.Second)
	}
	own, other, err := jobSockets()
	if err != nil {
		return nil, err
	}
	defer other.Close()
	data, _ := json.Marshal(j) // A job has only strings and numbers.
	if _, err := p.Call(sandbox.Message{Data: data, Files: []*os.File{other}}); err != nil {
		own.Close()
		return nil, err
	}
	return own, nil
}

// running is the output of a job that a download process does.
type running struct {
	child  *child
	ctx    context.Context
	forget func() bool // detaches the job from ctx
	socket *os.File
	frames *frameReader
	err    error // how the job has ended

	feeding sync.WaitGroup
	unread  chan error // why the input could not be read; filled before the process sees its end
}

// feed sends a job's input to the process, and closes the input.
func (r *running) feed(input io.ReadCloser) {
	defer closeWrite(r.socket)
	defer input.Close()
	for b := make([]byte, frameMax); ; {
		n, err := input.Read(b)
		if err != nil && !errors.Is(err, io.EOF) {
			r.unread <- err
		}
		// If a write fails, the job's output has the reason.
		if _, unsent := r.socket.Write(b[:n]); err != nil || unsent != nil {
			return
		}
	}
}

func (r *running) Read(b []byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	n, end, err := r.frames.read(b)
	switch {
	case err == nil && end == nil:
		return n, nil
	case r.ctx.Err() != nil:
		r.err = r.ctx.Err()
	case err != nil:
		r.err = r.child.reject(fmt.Errorf("reading its output: %w", err))
	case len(r.unread) > 0:
		r.err = <-r.unread
	default:
		r.err = end.result()
	}
	return 0, r.err
}

// Close cancels the job if it still runs.
func (r *running) Close() error {
	r.forget()
	r.socket.Close()
	r.feeding.Wait()
	return nil
}
