package tasks

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
)

const execHelp = `The command has the task's user, confinement, namespaces, limits, environment and secrets. Flags of
wardenctl come before the task or service; all later words belong to the command. The command is killed when wardenctl ends or loses
its connection to the node. --timeout ends the command only if it is given.

The exit code is that of the command: 127 if the program is not found, 126 if it cannot be run, and 128 plus the number of a signal
that killed it.

The manager and the node log who ran which program, without its arguments. A zone can forbid exec: see "wardenctl zone update
--help".`

func taskExecCommand(c *cli.Run) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "exec [flags] TASK COMMAND [ARG...]",
		Short: "Run a command in a task",
		Long: "Run a command in a running task, on whichever node the task runs. TASK is an ID or a name such as web.2.\n\n" +
			execHelp,
		Example:           "  wardenctl task exec -it web.2 sh\n  wardenctl task exec -i 5f0r2k psql <dump.sql",
		ValidArgsFunction: c.FirstName(api.Kind_KIND_TASK, opt.NoFiles),
	}
	return execCommand(c, cmd, func(ctx context.Context, d *cli.Daemon, ref string) (string, error) {
		ref, slot := splitName(ref)
		if slot == nil {
			return ref, nil
		}
		return taskChoice{slot: slot}.find(ctx, c, d, ref)
	})
}

func ServiceExecCommand(c *cli.Run) *cobra.Command {
	var choice taskChoice
	cmd := &cobra.Command{
		Use:   "exec [flags] SERVICE COMMAND [ARG...]",
		Short: "Run a command in one task of a service",
		Long: "Run a command in one task of a service: the running task with the lowest slot, " +
			"unless --slot or --node chooses another task. A name such as web.2 also chooses a slot.\n\n" + execHelp,
		Example:           "  wardenctl service exec -it web sh\n  wardenctl service exec --slot 2 db pg_dump shop >shop.sql",
		ValidArgsFunction: c.FirstName(api.Kind_KIND_SERVICE, opt.NoFiles),
	}
	opt.Var(cmd.Flags(), &choice.slot, "slot", "number", "use the task in this slot, such as 2 for web.2", func(s string) (*uint64, error) {
		slot, err := strconv.ParseUint(s, 10, 64)
		return &slot, err
	})
	cmd.Flags().StringVar(&choice.node, "node", "", "use a task on `NODE`")
	return execCommand(c, cmd, func(ctx context.Context, d *cli.Daemon, ref string) (string, error) {
		// A service may itself have a name such as web.2, and then it wins.
		if name, slot := splitName(ref); slot != nil && choice.slot == nil {
			if _, err := d.Service(ctx, ref, false); cli.Code(err) == warden.CodeNotFound {
				ref, choice.slot = name, slot
			}
		}
		return choice.find(ctx, c, d, ref)
	})
}

// execCommand adds the flags and the action of exec to cmd. find turns the first argument into a
// reference to a task.
func execCommand(c *cli.Run, cmd *cobra.Command, find func(ctx context.Context, d *cli.Daemon, ref string) (string, error)) *cobra.Command {
	var (
		start         api.ExecStart
		terminal      bool
		env, envFiles []string
	)
	flags := cmd.Flags()
	flags.SetInterspersed(false)
	flags.BoolVarP(&start.Stdin, "interactive", "i", false, "pass standard input to the command")
	flags.BoolVarP(&terminal, "tty", "t", false, "give the command a terminal; its standard error then goes to standard output")
	flags.StringArrayVarP(&env, "env", "e", nil,
		"set `KEY=VALUE` for the command; KEY alone copies the value from wardenctl's environment (repeatable)")
	flags.StringArrayVar(&envFiles, "env-file", nil, "read variables for the command from `FILE` (repeatable)")
	flags.StringVarP(&start.Workdir, "workdir", "w", "", "run the command in `FOLDER` (default: that of the task)")
	refused := refusedExecFlags(flags)
	cmd.Args = opt.Takes(2, -1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := refused(); err != nil {
			return err
		}
		if start.Command = args[1:]; args[1] == "--" {
			start.Command = args[2:]
		} else if strings.HasPrefix(args[1], "-") {
			return opt.Usage(cmd, "the command begins with a flag; flags of wardenctl come before %q", warden.Clip(args[0]))
		}
		if terminal && start.Stdin && ui.TerminalOf(c.Stdin) == nil {
			return warden.Hint(warden.Errorf(warden.CodeUsage, "", "-i with -t needs a terminal, and standard input is not one"),
				"leave out -t to pass a file or a pipe to the command")
		}
		var err error
		if start.Env, err = Variables(&c.Console, "env", envFiles, env); err != nil {
			return err
		}
		if err := start.Check(); err != nil {
			return err
		}
		if terminal {
			start.Terminal = terminalSize(&c.Console)
		}
		var status ui.CommandStatus
		err = c.Reading(func(ctx context.Context, d *cli.Daemon, args []string) (err error) {
			if start.Reference, err = find(ctx, d, args[0]); err != nil {
				return err
			}
			if c.Timeout > 0 && cmd.Flags().Changed("timeout") {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeoutCause(ctx, c.Timeout, warden.Errorf(warden.CodeTimeout, "running the command",
					"it did not end within the --timeout of %s, and was killed", c.Timeout))
				defer cancel()
			}
			status, err = exec(ctx, &c.Console, d, &start)
			return err
		})(cmd, args)
		if err == nil && status != 0 {
			return status
		}
		return err
	}
	return cmd
}

// refusedExecFlags declares the flags of `docker exec` that Warden does not have. The result
// returns the error for the first of these flags that was given.
func refusedExecFlags(flags *pflag.FlagSet) func() error {
	const attached = "a command ends with wardenctl, so that the log shows how each command ended"
	const job = "for work that runs by itself, create a job: `wardenctl service create --mode replicated-job`"
	flags.StringP("user", "u", "", "")
	flags.Bool("privileged", false, "")
	flags.BoolP("detach", "d", false, "")
	flags.String("detach-keys", "", "")
	all := []struct{ name, why, hint string }{
		{"user", "a command runs as the user of its task", "in a task that runs as root, use a program such as su or setpriv"},
		{"privileged", "a command has the confinement of its task",
			"give the service the capability that it needs with `wardenctl service update --cap-add`; " +
				"all its processes then have that right"},
		{"detach", attached, job},
		{"detach-keys", attached, job},
	}
	for _, f := range all {
		flags.Lookup(f.name).Hidden = true
	}
	return func() error {
		for _, f := range all {
			if flags.Changed(f.name) {
				return warden.Hint(warden.Errorf(warden.CodeUsage, "", "--%s is not supported: %s", f.name, f.why), f.hint)
			}
		}
		return nil
	}
}

// taskChoice narrows down the tasks of a service in which a command may run.
type taskChoice struct {
	slot *uint64 // nil for any slot
	node string  // a reference; "" for any node
}

// find returns the ID of the task to use. If several tasks fit, it tells a user at a terminal which
// task it has chosen.
func (ch taskChoice) find(ctx context.Context, c *cli.Run, d *cli.Daemon, ref string) (string, error) {
	service, err := d.Service(ctx, ref, false)
	if err != nil {
		return "", err
	}
	r, where := &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: []string{service.GetId()}}, ""
	if ch.slot != nil {
		where = fmt.Sprintf(" in slot %d", *ch.slot)
	}
	if ch.node != "" {
		node, _, err := d.Node(ctx, ch.node, false)
		if err != nil {
			return "", err
		}
		r.Nodes, where = []string{node.GetId()}, where+" on node "+ch.node
	}
	var fitting []*api.Line
	for line, err := range d.EachLine(ctx, r) {
		if err != nil {
			return "", err
		}
		t := line.GetObject().GetTask()
		// A task is "starting" until its health check passes, and operators want to find out why it
		// does not.
		if state := t.GetStatus().GetState(); state >= api.TaskState_TASK_STARTING && !state.Ended() &&
			(ch.slot == nil || t.GetSlot() == *ch.slot) {
			fitting = append(fitting, line)
		}
	}
	if len(fitting) == 0 {
		name := service.GetSpec().GetName()
		return "", warden.Hint(warden.Errorf(warden.CodeNotFound, "", "service %s has no running task%s", name, where),
			"see `wardenctl service ps "+name+"`")
	}
	best := slices.MinFunc(fitting, func(a, b *api.Line) int { return compareForExec(a.GetObject().GetTask(), b.GetObject().GetTask()) })
	t := best.GetObject().GetTask()
	if len(fitting) > 1 && ui.TerminalOf(c.Stderr) != nil {
		c.Note("using task %s on node %s", t.Name(), best.GetHostname())
	}
	return t.GetId(), nil
}

// compareForExec puts absent tasks last. It puts tasks that stay before tasks that must stop, then
// running tasks before starting tasks, and then low slots first. Pure.
func compareForExec(a, b *api.Task) int {
	return cmp.Or(cmp.Compare(a.GetAbsentSinceNs(), b.GetAbsentSinceNs()), cmp.Compare(a.GetDesiredState(), b.GetDesiredState()),
		cmp.Compare(b.GetStatus().GetState(), a.GetStatus().GetState()), cmp.Compare(a.GetSlot(), b.GetSlot()),
		cmp.Compare(b.GetMeta().GetCreatedNs(), a.GetMeta().GetCreatedNs()))
}
