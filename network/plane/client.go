package plane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"warden"
	"warden/api"
	"warden/internal/chans"
	"warden/internal/durable"
	"warden/internal/unixsocket"
	"warden/network"
)

// Config holds the settings of a Client.
type Config struct {
	StateDir string // the daemon's state directory; the process uses its subfolder "network"
	Version  string // the daemon's version; a process of another version is replaced
	Logger   *slog.Logger
	Guard    Ledger // nil unless the node is guarded

	// at lets tests start the process in the network namespace of a simulated host. If at is nil,
	// the process runs in the daemon's namespace.
	at func(start func() error) error
}

// Client is the daemon's client of the network process. It starts the process if none is running,
// and restarts it if it dies. It is safe for concurrent use.
type Client struct {
	cfg      Config
	dir      string
	conn     *grpc.ClientConn
	remote   api.PlaneClient
	memory   memory
	delivery delivery
	// former holds the readiness of each task, by ID, as last reported by a process that was
	// replaced. Watch clears it after passing it on.
	former map[string]*api.TaskReady
}

// folder is the name of the process's folder inside the state directory.
const folder = "network"

const (
	callTime   = 15 * time.Second // timeout of a call; includes Attach's wait of newsTime
	startTime  = 15 * time.Second // timeout for a new process to listen; includes lockTime
	retryPause = 50 * time.Millisecond
	logMax     = 1 << 20 // in bytes; trimLog empties a larger log
)

// Start finds or starts the network process of the state directory. It returns a client that works
// until ctx ends. After that, the process keeps running if it has changed anything on this host.
//
// If the process cannot do its work, Start still succeeds, and Watch reports the reason in the
// status. Errors: CodePermissions or CodeInternal if the folder is unusable, or ctx.Err().
func Start(ctx context.Context, cfg Config) (*Client, error) {
	c, err := newClient(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if err := c.replace(ctx); err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		// This is not fatal, because Watch keeps retrying.
		cfg.Logger.Warn("could not start the network process; trying again", "error", err)
	}
	if cfg.Guard != nil {
		delivering, stop := context.WithCancel(ctx)
		c.delivery.stop = stop
		go c.deliverCharters(delivering) // ends with ctx, or in Remove
	}
	return c, nil
}

// newClient returns a client that finds or starts the process at its first call.
func newClient(ctx context.Context, cfg Config) (*Client, error) {
	c := &Client{cfg: cfg, dir: filepath.Join(cfg.StateDir, folder)}
	if err := durable.MkdirPrivate(c.dir); err != nil {
		return nil, err
	}
	if cfg.Guard != nil {
		c.delivery.due = make(chan struct{}, 1)
		if err := durable.WriteFile(filepath.Join(c.dir, guardedFile), nil, 0o600); err != nil {
			return nil, err
		}
	}
	var err error
	c.conn, err = grpc.NewClient("passthrough:///network", grpc.WithContextDialer(c.dial), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithIdleTimeout(0), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(warden.MessageMax), grpc.MaxCallSendMsgSize(warden.MessageMax)),
		grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: startTime, Backoff: backoff.Config{BaseDelay: retryPause, Multiplier: 2, MaxDelay: 5 * time.Second}}))
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, "creating the client of the network process", err)
	}
	context.AfterFunc(ctx, func() { c.conn.Close() })
	c.remote = api.NewPlaneClient(c.conn)
	return c, nil
}

// replace stops the running process if it has another version than the daemon. The retry of the
// call then starts a process of the daemon's version, which takes over the host's network and the
// old process's state. On a guarded node, replace also stops a process that is not guarded.
func (c *Client) replace(ctx context.Context) error {
	hello := &api.PlaneHello{Version: c.cfg.Version}
	return c.call(ctx, func(ctx context.Context) error {
		status, err := c.remote.Hello(ctx, hello)
		if err != nil {
			return err
		}
		if !c.memory.fits(status.GetHave()) {
			if err := c.remember(ctx); err != nil {
				return err
			}
		}
		if status.GetVersion() == c.cfg.Version && (c.cfg.Guard == nil || status.GetGuarded()) {
			return nil
		}
		c.cfg.Logger.Info("replacing the network process of another version or mode", "version", status.GetVersion(), "guarded", status.GetGuarded())
		c.former = map[string]*api.TaskReady{}
		for _, t := range status.GetTasks() {
			c.former[t.GetTaskId()] = t
		}
		if _, err = c.remote.End(ctx, hello); err != nil {
			return err
		}
		return warden.Errorf(warden.CodeUnavailable, "", "the network process of version %s has not ended", status.GetVersion())
	})
}

// remember copies the process's whole network state into c.memory.
func (c *Client) remember(ctx context.Context) error {
	stream, err := c.remote.State(ctx, &api.PlaneHello{Version: c.cfg.Version})
	for err == nil {
		var set *api.NetworkSet
		if set, err = stream.Recv(); err == nil {
			c.memory.take(set)
		}
	}
	if errors.Is(err, io.EOF) || warden.CodeOf(api.FromError(err)) == warden.CodeUnsupported {
		return nil
	}
	return err
}

// Feed relays a manager's sets to the process, and the process's acknowledgements to the manager.
// The first acknowledgement describes the state that the process already has.
//
// Feed returns nil when the manager ends the stream. After an error, for example because the
// process died, the manager has to start a new stream.
func (c *Client) Feed(manager grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error {
	ctx, cancel := context.WithCancel(manager.Context())
	defer cancel()
	// On a guarded node, only a process that has accepted the charter may get the sets.
	if err := c.call(ctx, c.deliverCharter); err != nil {
		return err
	}
	stream, err := c.remote.Update(ctx, grpc.WaitForReady(true))
	if err != nil {
		return err
	}
	go func() { // ends with the manager's stream, which ends when Feed returns
		var batch network.Batch
		for {
			set, err := manager.Recv()
			if errors.Is(err, io.EOF) {
				_ = stream.CloseSend()
				return
			}
			if err != nil {
				cancel()
				return
			}
			sets, _ := batch.Add(set) // the process rejects the same batch and reports the error
			c.memory.take(sets...)
			c.memory.takeAhead(set)
			if stream.Send(set) != nil {
				return // stream.Recv below returns the error
			}
		}
	}()
	for first := true; ; first = false {
		ack, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		// The manager sends no set before the first acknowledgement, so the memory cannot change
		// during this comparison.
		if first && !c.memory.fits(ack.GetHave()) {
			ack.Sums = nil // makes the manager send whole scopes, which refill the memory
		}
		if err := manager.Send(ack); err != nil {
			return err
		}
	}
}

// Attach connects a task to the network. The task must already have an address. netns is the path
// of the task's network namespace and is needed only during the call.
//
// When Attach returns, the task can open and accept connections, and the network state is at least
// as new as the record of the task. Attach is idempotent. Errors: CodeUnsupported if this node
// cannot connect tasks.
func (c *Client) Attach(ctx context.Context, task *api.Task, netns string) error {
	// In the network process, /proc/self would refer to that process instead of the daemon.
	for _, own := range []string{"/proc/self/", "/proc/thread-self/"} {
		if rest, ok := strings.CutPrefix(netns, own); ok {
			netns = fmt.Sprintf("/proc/%d/%s", os.Getpid(), rest)
		}
	}
	return c.call(ctx, func(ctx context.Context) error {
		if err := c.deliverCharter(ctx); err != nil {
			return err
		}
		_, err := c.remote.Attach(ctx, &api.AttachRequest{Task: task, Netns: netns})
		return err
	})
}

// Detach disconnects a task. It is a no-op if the task is not attached.
func (c *Client) Detach(ctx context.Context, taskID string) error {
	return c.call(ctx, func(ctx context.Context) error {
		_, err := c.remote.Detach(ctx, &api.DetachRequest{TaskId: taskID})
		return err
	})
}

// Drain waits until the task has received no new connection for a while; see ready.Quiet. Errors:
// CodeUnavailable, CodeUnsupported if the process lacks this call, or the error of ctx.
func (c *Client) Drain(ctx context.Context, taskID string) error {
	_, err := c.remote.Drain(ctx, &api.DetachRequest{TaskId: taskID})
	return api.FromError(err)
}

// Check returns the problems that the process finds in the node's network.
func (c *Client) Check(ctx context.Context, r *api.CheckNetworkRequest) (reply *api.CheckNetworkReply, err error) {
	err = c.call(ctx, func(ctx context.Context) (err error) {
		reply, err = c.remote.Check(ctx, r)
		return err
	})
	return reply, err
}

// Remove undoes everything that the process has set up on this host, and ends the process. A node
// calls it when it leaves its cluster. The next call of any method starts the process again.
func (c *Client) Remove(ctx context.Context) error {
	if c.cfg.Guard != nil {
		c.delivery.stop() // a delivery would start the process again
	}
	c.memory.clear()
	return c.call(ctx, func(ctx context.Context) error {
		if _, err := c.remote.Remove(ctx, &api.PlaneHello{Version: c.cfg.Version}); err != nil {
			return err
		}
		return durable.RemoveAll(filepath.Join(c.dir, guardedFile))
	})
}

// Disconnect does the work of Remove on a host whose daemon is not running. It is a no-op if the
// state directory never had a network process.
func Disconnect(ctx context.Context, cfg Config) error {
	if _, err := os.Stat(filepath.Join(cfg.StateDir, folder)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c, err := Start(ctx, cfg)
	if err != nil {
		return err
	}
	return c.Remove(ctx)
}

// Watch calls f with the status of the process: first with the full status, which lists all
// attached tasks, then with each change. If the process dies, f gets the full status of the next
// process. Watch also replaces a process that hangs, and bounds the process's log. It returns when
// ctx ends, and must be called only once.
//
// A process that has just replaced an older version does not know yet which tasks are ready. Watch
// therefore adds the old process's reports to the first status. Otherwise ready tasks would briefly
// be reported as not ready, and would get no connections.
func (c *Client) Watch(ctx context.Context, f func(*api.PlaneStatus)) {
	heard, trouble := make(chan struct{}, 1), ""
	go watchdog(ctx, heard, c.kill) // ends with ctx
	for ctx.Err() == nil {
		stream, err := c.remote.Watch(ctx, &api.PlaneHello{Version: c.cfg.Version})
		for err == nil {
			var status *api.PlaneStatus
			if status, err = stream.Recv(); err != nil {
				break
			}
			chans.Notify(heard)
			c.trimLog()
			if status.GetBeat() {
				continue
			}
			if t := status.GetReport().GetTrouble(); t != trouble {
				trouble = t
				c.cfg.Logger.Info("the state of this node's network changed", "trouble", cmp.Or(t, "none"))
			}
			for _, t := range status.GetTasks() {
				delete(c.former, t.GetTaskId())
			}
			status.Tasks = slices.AppendSeq(status.GetTasks(), maps.Values(c.former))
			c.former = nil
			f(status)
		}
		if ctx.Err() != nil {
			return
		}
		if why := api.FromError(err).Error(); why != trouble {
			trouble = why
			c.cfg.Logger.Warn("the network process ended; starting it again", "error", why)
		}
		f(&api.PlaneStatus{Report: &api.NetworkReport{Trouble: "the network process does not run: " + trouble}})
		warden.Sleep(ctx, retryPause)
	}
}

// call retries f while the process is unavailable, for at most callTime. This is safe because all
// calls of the process are idempotent.
func (c *Client) call(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	for {
		err := api.FromError(f(ctx))
		if warden.CodeOf(err) != warden.CodeUnavailable || !warden.Sleep(ctx, retryPause) {
			return err
		}
	}
}

// dial connects to the process. It starts the process if none is running.
func (c *Client) dial(ctx context.Context, _ string) (net.Conn, error) {
	c.delivery.dials.Add(1)
	chans.Notify(c.delivery.due)
	conn, err := c.connect(ctx)
	if err == nil {
		return conn, nil
	}
	if err := c.start(ctx); err != nil {
		return nil, err
	}
	return c.connect(ctx)
}

func (c *Client) connect(ctx context.Context) (conn net.Conn, err error) {
	err = unixsocket.Within("unix", c.dir, socketFile, func(at *net.UnixAddr) error {
		conn, err = new(net.Dialer).DialContext(ctx, at.Net, at.Name)
		return err
	})
	return conn, err
}

// trimLog empties the process's log if it is larger than logMax. The process has opened the file
// with O_APPEND, so its next line goes to the start of the file.
func (c *Client) trimLog() {
	path := filepath.Join(c.dir, logFile)
	if info, err := os.Stat(path); err == nil && info.Size() > logMax {
		_ = os.Truncate(path, 0) // the next call tries again
	}
}

// start starts the process and returns when it listens.
func (c *Client) start(ctx context.Context) error {
	const op = "starting the network process"
	if !canServe {
		return warden.Errorf(warden.CodeUnsupported, op, "this program does not call plane.Main")
	}
	path := filepath.Join(c.dir, logFile)
	c.trimLog()
	log, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	defer log.Close()
	r, w, err := os.Pipe()
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	defer r.Close()
	memory, remembered, err := os.Pipe()
	if err != nil {
		w.Close()
		return warden.Recode(warden.CodeInternal, op, err)
	}
	// Like the supervisors of tasks, the process runs in its own session so that it outlives the
	// daemon.
	cmd := &exec.Cmd{Path: "/proc/self/exe", Args: []string{"warden", verb, c.cfg.Version}, Dir: c.dir, Stderr: log,
		Env:        []string{memoryLimit, "GOMAXPROCS=" + os.Getenv("GOMAXPROCS")},
		ExtraFiles: []*os.File{w, memory}, SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	if c.cfg.at == nil {
		err = cmd.Start()
	} else {
		err = c.cfg.at(cmd.Start)
	}
	w.Close()
	memory.Close()
	if err != nil {
		remembered.Close()
		return warden.Recode(warden.CodeInternal, op, err)
	}
	go func() { // ends when the process has read the state or has exited
		if err := c.memory.write(remembered); err != nil {
			c.cfg.Logger.Warn("could not give the last network state to the network process; managers will send it", "error", err)
		}
		remembered.Close()
	}()
	go cmd.Wait() // ends with the process, which logs why it exited
	stop := context.AfterFunc(ctx, func() { r.Close() })
	defer stop()
	word, err := io.ReadAll(io.LimitReader(r, 4<<10))
	if err != nil {
		return warden.Recode(warden.CodeUnavailable, op, err)
	}
	if string(word) != readyWord {
		return warden.Errorf(warden.CodeUnavailable, op, "%s", cmp.Or(string(word), "the process exited before it was ready; see "+path))
	}
	return nil
}
