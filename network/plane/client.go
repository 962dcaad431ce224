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
	"warden/internal/durable"
	"warden/network"
)

// Config is what a Client needs.
type Config struct {
	StateDir string // of the daemon; the process has the folder "network" in it
	Version  string // of the daemon: a process of another version is replaced
	Logger   *slog.Logger

	at func(start func() error) error // calls start in the network of another host, for tests; nil: in the daemon's own
}

// Client is the daemon's client of the network process. It starts the process if there is none, and again if it died. Safe for concurrent use.
type Client struct {
	cfg    Config
	dir    string
	conn   *grpc.ClientConn
	remote api.PlaneClient
	memory memory
	former map[string]*api.TaskReady // what a process that was replaced said of its tasks, until Watch has told; by ID
}

// folder is the process's in the state directory.
const folder = "network"

const (
	callTime   = 15 * time.Second // for an answer; Attach waits for newsTime in it
	startTime  = 15 * time.Second // for a process to listen, with lockTime in it
	retryPause = 50 * time.Millisecond
	logMax     = 1 << 20 // bytes; a process that starts cuts a longer log
)

// Start finds or starts the network process of this state directory. It returns a client that works until ctx ends. After that, the process keeps
// running if it has changed something on this host. If the process cannot do its work, Start returns no error: the status that Watch passes on says why.
// Errors: CodePermissions and CodeInternal for a folder that cannot be used; those of ctx.
func Start(ctx context.Context, cfg Config) (*Client, error) {
	c := &Client{cfg: cfg, dir: filepath.Join(cfg.StateDir, folder)}
	if err := durable.MkdirPrivate(c.dir); err != nil {
		return nil, err
	}
	var err error
	c.conn, err = grpc.NewClient("passthrough:///network", grpc.WithContextDialer(c.dial), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithIdleTimeout(0), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(warden.MessageMax), grpc.MaxCallSendMsgSize(warden.MessageMax)),
		grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: startTime, Backoff: backoff.Config{BaseDelay: retryPause, Multiplier: 2, MaxDelay: 5 * time.Second}}))
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, "making a client of the node's network", err)
	}
	context.AfterFunc(ctx, func() { c.conn.Close() })
	c.remote = api.NewPlaneClient(c.conn)
	if err := c.replace(ctx); err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		cfg.Logger.Warn("could not start the network process; trying again", "error", err) // Watch goes on trying
	}
	return c, nil
}

// replace ends a process of another version. The next call starts this one's, which goes on with what the other has made, and knows.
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
		if status.GetVersion() == c.cfg.Version {
			return nil
		}
		c.cfg.Logger.Info("replacing the network process of another version", "version", status.GetVersion())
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

// remember asks the process for all that it knows.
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

// Feed passes the sets of a manager on to the process, and the acknowledgements back. The first acknowledgement says what the process already has.
// Feed returns nil when the manager ends the stream. After an error, for example because the process died, the manager has to start a new stream.
func (c *Client) Feed(manager grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error {
	ctx, cancel := context.WithCancel(manager.Context())
	defer cancel()
	stream, err := c.remote.Update(ctx, grpc.WaitForReady(true))
	if err != nil {
		return err
	}
	go func() { // ends with the manager's stream, which ends with this call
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
			sets, _ := batch.Add(set) // the process refuses the same
			c.memory.take(sets...)
			if stream.Send(set) != nil {
				return // the receiving side says why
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
		if first && !c.memory.fits(ack.GetHave()) { // the manager sends nothing before it
			ack.Sums = nil // so that whole scopes fill the memory again
		}
		if err := manager.Send(ack); err != nil {
			return err
		}
	}
}

// Attach connects a task, which has its address, to the network. netns is a path that opens the task's network namespace while the call lasts.
// When it returns, the task can make and take connections, and the network state is at least as new as the record of the task. Attaching a task
// again changes nothing. Errors: CodeUnsupported if this node cannot connect tasks.
func (c *Client) Attach(ctx context.Context, task *api.Task, netns string) error {
	for _, own := range []string{"/proc/self/", "/proc/thread-self/"} { // of this process, not of the one that opens it
		if rest, ok := strings.CutPrefix(netns, own); ok {
			netns = fmt.Sprintf("/proc/%d/%s", os.Getpid(), rest)
		}
	}
	return c.call(ctx, func(ctx context.Context) error {
		_, err := c.remote.Attach(ctx, &api.AttachRequest{Task: task, Netns: netns})
		return err
	})
}

// Detach disconnects a task. It is no error if the task is not attached.
func (c *Client) Detach(ctx context.Context, taskID string) error {
	return c.call(ctx, func(ctx context.Context) error {
		_, err := c.remote.Detach(ctx, &api.DetachRequest{TaskId: taskID})
		return err
	})
}

// Drain returns when a task has got no new connection for a while. Errors: CodeUnavailable; CodeUnsupported if the process cannot tell; that of ctx.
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

// Remove removes all that the process has set up on this host, and ends the process. It is for a node that leaves its cluster. The next call of any
// method starts the process again.
func (c *Client) Remove(ctx context.Context) error {
	c.memory.clear()
	return c.call(ctx, func(ctx context.Context) error {
		_, err := c.remote.Remove(ctx, &api.PlaneHello{Version: c.cfg.Version})
		return err
	})
}

// Disconnect is Remove for a host whose daemon does not run. It does nothing if the state directory never had a network process.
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

// Watch calls f with the status of the process: first with the whole status, which names all attached tasks, then with each change. If the process
// dies, f gets the whole status of the next one. Watch replaces a process that hangs. It returns when ctx ends. It may be called once.
//
// A process that has just replaced another knows of no task whether it is ready. Its first status has what the other one said: if tasks that are ready
// were reported as not ready, they would get no connections for a moment.
func (c *Client) Watch(ctx context.Context, f func(*api.PlaneStatus)) {
	heard, trouble := make(chan struct{}, 1), ""
	go guard(ctx, heard, c.kill) // ends with ctx
	for ctx.Err() == nil {
		stream, err := c.remote.Watch(ctx, &api.PlaneHello{Version: c.cfg.Version})
		for err == nil {
			var status *api.PlaneStatus
			if status, err = stream.Recv(); err != nil {
				break
			}
			select {
			case heard <- struct{}{}:
			default:
			}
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
		select {
		case <-ctx.Done():
		case <-time.After(retryPause):
		}
	}
}

// call calls f until the process has answered. All calls may be repeated.
func (c *Client) call(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	for {
		err := api.FromError(f(ctx))
		if warden.CodeOf(err) != warden.CodeUnavailable || ctx.Err() != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(retryPause):
		}
	}
}

// dial connects to the process, and starts it where there is none.
func (c *Client) dial(ctx context.Context, _ string) (net.Conn, error) {
	conn, err := c.connect(ctx)
	if err == nil {
		return conn, nil
	}
	if err := c.start(ctx); err != nil {
		return nil, err
	}
	return c.connect(ctx)
}

// connect connects by way of the open folder, since the path of a socket has 107 bytes at most.
func (c *Client) connect(ctx context.Context) (net.Conn, error) {
	dir, err := os.Open(c.dir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return new(net.Dialer).DialContext(ctx, "unix", fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), socketFile))
}

// start starts the process and returns when it listens.
func (c *Client) start(ctx context.Context) error {
	const op = "starting the network process"
	if !canServe {
		return warden.Errorf(warden.CodeUnsupported, op, "this program does not call plane.Main")
	}
	path := filepath.Join(c.dir, logFile)
	flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND
	if info, err := os.Stat(path); err == nil && info.Size() > logMax {
		flags |= os.O_TRUNC
	}
	log, err := os.OpenFile(path, flags, 0o600)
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
	// In a session of its own, as the supervisors of tasks are: it outlives the daemon.
	cmd := &exec.Cmd{Path: "/proc/self/exe", Args: []string{"warden", verb, c.cfg.Version}, Dir: c.dir, Env: []string{memoryLimit}, Stderr: log,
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
	go func() { // ends when the process has read it, or ends
		if err := c.memory.write(remembered); err != nil {
			c.cfg.Logger.Warn("could not give the last network state to the network process; managers will send it", "error", err)
		}
		remembered.Close()
	}()
	go cmd.Wait() // ends with the process; how is in its log
	stop := context.AfterFunc(ctx, func() { r.Close() })
	defer stop()
	word, err := io.ReadAll(io.LimitReader(r, 4<<10))
	if err != nil {
		return warden.Recode(warden.CodeUnavailable, op, err)
	}
	if string(word) != readyWord {
		return warden.Errorf(warden.CodeUnavailable, op, "%s", cmp.Or(string(word), "it ended early; see "+path))
	}
	return nil
}
