package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/ca"
	"warden/cmd/warden/internal/convert"
	"warden/daemon"
	"warden/internal/host"
	"warden/internal/namelist"
	"warden/internal/systemd"
	"warden/network/plane"
)

func convertCommand() *cobra.Command {
	var c conversion
	cmd := &cobra.Command{
		Use:   "convert",
		Short: "Make this manager run without root, or as root again",
		Long: `Make this manager run as the account warden-manager. It then runs no tasks and answers no published port. The host must be a drained
manager without volumes, or belong to no cluster yet.

The command creates the account, stops the daemon, removes Warden's network from the host, and gives the state directory to the account. It deletes
cached images and the logs of ended tasks. It then starts warden-manager.service, which also answers to the name warden.service. Convert one manager
at a time. With autolock, unlock the manager afterwards. If the command is interrupted, run it again.

Without systemd, or for another state directory than the unit's, stop and start the daemon yourself.`,
		Example: "  warden convert\n  warden convert --to-root",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := c.readStateDir(cmd); err != nil {
				return err
			}
			c.cmd, c.takesStrays = cmd, !c.toRoot
			return warden.Wrap("converting this host", c.run(cmd.Context()))
		},
	}
	cmd.Flags().StringVar(&c.dir, "state-dir", "", "state directory of the manager (default: that of the unit)")
	cmd.Flags().BoolVar(&c.toRoot, "to-root", false, "make the manager run as root again")
	return cmd
}

// conversion is one run of `warden convert`.
type conversion struct {
	cmd      *cobra.Command
	dir      string
	toRoot   bool
	settings convert.Settings
	units    *convert.Units // nil if no unit runs the daemon of dir

	// takesStrays makes a finished conversion run again if the state directory has files of other
	// users. The conversion then stops the daemon.
	takesStrays bool
}

// readStateDir refuses an empty value, which must not stand for the host's own daemon.
func (c *conversion) readStateDir(cmd *cobra.Command) error {
	given := cmd.Flags().Changed("state-dir")
	if !given {
		c.dir, given = os.LookupEnv("WARDEN_STATE_DIR")
	}
	if given && c.dir == "" {
		return warden.Errorf(warden.CodeUsage, "reading --state-dir", "the value is empty")
	}
	return nil
}

func (c *conversion) warn(text string) { fmt.Fprintln(c.cmd.ErrOrStderr(), "warden: warning:", text) }

func (c *conversion) run(ctx context.Context) (err error) {
	if os.Geteuid() != 0 {
		return warden.Hint(warden.Errorf(warden.CodePermissions, "", "only root can change the owner of files"), "run the command with sudo")
	}
	// The account must be able to enter new parent folders.
	defer syscall.Umask(syscall.Umask(0o022))
	c.settings = convert.ReadSettings()
	unitsDir := cmp.Or(c.settings["WARDEN_STATE_DIR"], warden.DefaultStateDir)
	if c.dir, err = filepath.Abs(cmp.Or(c.dir, unitsDir)); err != nil {
		return err
	}
	if c.isStateDir(unitsDir) && systemd.IsInit() {
		if c.units, err = convert.FindUnits(c.toRoot); err != nil {
			return err
		}
	}
	to, name := convert.Owner{}, "root"
	if !c.toRoot {
		name = convert.Account
		if to, err = convert.MakeAccount(); err != nil {
			return err
		}
	}
	if !c.toRoot || c.units != nil {
		_ = os.Mkdir(c.dir, 0o700) // for a new host; giveState reports a missing folder
	}
	if err := c.giveState(ctx, to); err != nil {
		return err
	}
	out := c.cmd.OutOrStdout()
	if c.units == nil {
		if _, err := os.Lstat(filepath.Join(c.dir, "identity/node.key")); err != nil {
			c.warn(c.dir + " holds no member of a cluster. If you expected one, check --state-dir")
		}
		fmt.Fprintf(out, "%s belongs to %s. Start the daemon as that user.\n", c.dir, name)
		return nil
	}
	for _, text := range c.settings.Warnings(to) {
		c.warn(text)
	}
	if err := c.units.Switch(); err != nil {
		return err
	}
	return c.ask(ctx, func(ctx context.Context, conn *grpc.ClientConn) error {
		info, err := api.NewLocalClient(conn).Info(ctx, &api.InfoRequest{}, grpc.WaitForReady(true))
		if err != nil {
			return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "the state belongs to %s, but the daemon does not answer", name),
				"see why with `systemctl status warden`")
		}
		fmt.Fprintf(out, "The daemon runs as %s.\n", name)
		if info.GetState() == daemon.StateLocked {
			fmt.Fprintln(out, "It is locked. Unless it unlocks itself, run: wardenctl swarm unlock")
		}
		return nil
	})
}

// isStateDir reports whether path leads to the directory that is being converted.
func (c *conversion) isStateDir(path string) bool {
	a, _ := os.Stat(path)
	b, _ := os.Stat(c.dir)
	return os.SameFile(a, b) || placeOf(path+"/.") == placeOf(c.dir+"/.")
}

// giveState stops the daemon and gives its directory to a new owner, unless that is done. The
// checks come first, so that a refusal leaves the daemon running.
func (c *conversion) giveState(ctx context.Context, to convert.Owner) error {
	state, err := convert.Open(c.dir)
	if err != nil {
		return err
	}
	defer state.Close()
	isDone := state.BelongsTo(to)
	if isDone && c.takesStrays {
		isDone = !state.HasStrays(to)
	}
	if isDone {
		return nil
	}
	// Only in a directory of root's may this process act on what the files say.
	trusted := state.BelongsTo(convert.Owner{})
	if trusted {
		if err := c.checkManager(ctx, to); err != nil {
			return err
		}
	}
	if err := state.Check(); err != nil {
		return err
	}
	if c.units != nil {
		if err := c.units.Stop(); err != nil {
			return err
		}
	}
	if err := state.Lock(); err != nil {
		return err
	}
	if trusted && state.BelongsTo(convert.Owner{}) { // Another conversion may have had the lock.
		if err := c.clearHost(ctx); err != nil {
			return warden.Hint(err, "start the daemon as root again, drain the node, and wait until `wardenctl node ps` shows no running task")
		}
	}
	return state.Give(to)
}

// ask calls f with a connection to the unit's daemon.
func (c *conversion) ask(ctx context.Context, f func(context.Context, *grpc.ClientConn) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return c.connect(func(conn *grpc.ClientConn) error { return f(ctx, conn) })
}

func (c *conversion) socket() string {
	return cmp.Or(c.settings["WARDEN_SOCKET"], warden.DefaultSocket)
}

// connect is ask without a time limit.
func (c *conversion) connect(f func(*grpc.ClientConn) error) error {
	conn, err := grpc.NewClient("unix://"+c.socket(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(warden.MessageMax)))
	if err != nil {
		return err
	}
	defer conn.Close()
	return f(conn)
}

// checkManager refuses a node of root's that cannot do without root.
func (c *conversion) checkManager(ctx context.Context, account convert.Owner) error {
	const unchecked = "cannot check whether this node is drained. Without root, it runs no tasks and answers no published port"
	key, err := autolock.ReadKeyFile(filepath.Join(c.dir, "identity/node.key"))
	member := err == nil
	switch {
	case !member && !errors.Is(err, fs.ErrNotExist):
		return err
	case member && key.Role != ca.RoleManager:
		return warden.Hint(warden.Errorf(warden.CodeNotManager, "", "this node is a worker, and needs root for its tasks"), "run this on a manager")
	case c.units == nil:
		if member {
			c.warn(unchecked)
		}
		return nil
	}
	if err := convert.CheckStateDir(c.dir, account); err != nil {
		return err
	}
	return c.ask(ctx, func(ctx context.Context, conn *grpc.ClientConn) error {
		info, err := api.NewLocalClient(conn).Info(ctx, &api.InfoRequest{})
		switch {
		case ctx.Err() != nil:
			return api.FromError(err)
		case err == nil && !c.isStateDir(info.GetStateDir()):
			return warden.Hint(warden.Errorf(warden.CodeConflict, "", "the daemon uses %s instead of %s", info.GetStateDir(), c.dir),
				"set WARDEN_STATE_DIR in "+settingsDir+"/environment")
		case member && err == nil:
			return c.checkDrained(ctx, api.NewControlClient(conn), info)
		// An interrupted conversion has stopped the daemon, or the state was just restored.
		case member:
			c.warn(unchecked)
		}
		return nil
	})
}

// checkDrained refuses a node that has or may get tasks, and warns of the ports that it serves.
func (c *conversion) checkDrained(ctx context.Context, control api.ControlClient, info *api.InfoReply) error {
	list := func(kind api.Kind, references ...string) ([]*api.Object, error) {
		reply, err := control.List(ctx, &api.ListRequest{Kind: kind, References: references})
		return reply.GetObjects(), api.FromError(err)
	}
	nodes, err := list(api.Kind_KIND_NODE, info.GetNodeId())
	if err != nil {
		return err
	}
	if len(nodes) != 1 || nodes[0].GetNode().GetAvailability() != api.Availability_AVAILABILITY_DRAIN {
		return warden.Hint(warden.Errorf(warden.CodeInUse, "", "this manager is not drained, and could run no tasks without root"),
			"move its tasks to other nodes: wardenctl node update --availability drain "+info.GetNodeId())
	}
	for _, id := range info.GetTasks() {
		// clearHost checks the tasks that the cluster has forgotten.
		if tasks, _ := list(api.Kind_KIND_TASK, id); len(tasks) == 1 && tasks[0].GetTask().Holds() {
			return warden.Hint(stillRuns(id), "wait until `wardenctl node ps` shows no running task")
		}
	}
	services, err := list(api.Kind_KIND_SERVICE)
	if err != nil {
		c.warn("this host will answer no published port, and the services could not be listed: " + err.Error())
	}
	var ports []string
	for _, o := range services {
		spec := o.GetService().GetSpec()
		for _, p := range o.GetService().GetPorts() {
			inZone := spec.GetTask().GetZone() == info.GetZone() || slices.Contains(p.GetZones(), info.GetZone())
			if inZone && p.GetMode() != api.PublishMode_PUBLISH_HOST {
				ports = append(ports, fmt.Sprintf("%d (%s)", p.GetPublished(), spec.GetName()))
			}
		}
	}
	if len(ports) > 0 {
		c.warn("this host will not answer these published ports: " + namelist.Some(ports, 10) + ". Send their clients to other nodes")
	}
	return nil
}

func stillRuns(id string) error {
	return warden.Errorf(warden.CodeInUse, "", "task %s still runs on this host", id)
}

// clearHost removes what root's daemon has outside its directory: the containers and mounts of
// ended tasks, and the network. It refuses if a task runs.
func (c *conversion) clearHost(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	logger := slog.New(slog.DiscardHandler)
	if dir := filepath.Join(c.dir, "tasks"); host.HasTasks(dir) || host.HasTasks(filepath.Join(dir, dockerDir)) {
		if c.units != nil {
			// The shell's value may name Warden's own socket.
			os.Setenv("DOCKER_HOST", c.settings["DOCKER_HOST"])
		}
		runs, err := options{executor: "auto", socket: warden.DefaultSocket}.newExecutor(ctx, dir, logger)
		if err != nil {
			return err
		}
		tasks, err := runs.Adopt(ctx)
		if err != nil {
			return err
		}
		for _, t := range tasks {
			soon, cancel := context.WithTimeout(ctx, answerTime)
			_, err := t.Wait(soon)
			if cancel(); err != nil {
				return stillRuns(t.ID())
			}
		}
		for _, t := range tasks {
			if err := t.Remove(ctx); err != nil {
				return err
			}
		}
	}
	if c.units != nil {
		if err := c.units.StopTasks(); err != nil {
			return err
		}
	}
	return plane.Disconnect(ctx, plane.Config{StateDir: c.dir, Version: version, Logger: logger})
}
