package tasks

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
)

// LogsCommand returns `service logs`.
func LogsCommand(c *cli.Run) *cobra.Command {
	return LogsOf(c, func(_ context.Context, _ *cli.Daemon, args []string) ([]string, error) { return args, nil })
}

func taskLogsCommand(c *cli.Run) *cobra.Command {
	cmd := LogsOf(c, func(ctx context.Context, d *cli.Daemon, args []string) (references []string, _ error) {
		for _, arg := range args {
			ref, err := newest(ctx, d, arg)
			if err != nil {
				return nil, err
			}
			references = append(references, ref)
		}
		return references, nil
	})
	cmd.Use, cmd.Short, cmd.Example = "logs TASK...", "Show the logs of tasks", "  wardenctl task logs --tail 100 web.2"
	cmd.Long = `Show the logs of tasks. The flags work as in "service logs". ` + nameHelp
	cmd.ValidArgsFunction = c.Names(api.Kind_KIND_TASK)
	return cmd
}

// LogsOf returns a command that prints logs. find turns the arguments into references to services
// or tasks.
func LogsOf(c *cli.Run, find func(ctx context.Context, d *cli.Daemon, args []string) ([]string, error)) *cobra.Command {
	request := &api.ControlLogsRequest{Tail: -1}
	var show logFlags
	cmd := &cobra.Command{
		Use:   "logs SERVICE|TASK...",
		Short: "Show the logs of services or tasks",
		Long: `Show the logs of services or tasks on all nodes, in order of time. What a task wrote to standard error is printed
to standard error; so are warnings about nodes whose logs cannot be read. A node keeps the last 5 to 10 MiB of output of each
task, unless the service has --log-opt.

With --follow the command prints new lines, including those of tasks that start later. It ends when the service is removed, or
when its tasks have ended and are not restarted. In a context, it goes on through another manager if its manager goes away.

With --until, --tail counts back from that time, and --follow ends at that time.`,
		Example: `  wardenctl service logs --tail 100 web
  wardenctl service logs -f --since 10m web
  wardenctl service logs --until 2026-01-31T03:00:00Z --tail 50 web
  wardenctl service logs --raw report >report.csv`,
		Args:              opt.Takes(1, -1),
		ValidArgsFunction: c.Names(api.Kind_KIND_SERVICE),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cli.CheckPeriod(request.GetSinceNs(), request.GetUntilNs()); err != nil {
				return err
			}
			wrap := c.With
			if request.GetFollow() {
				wrap = c.Streaming
			}
			return wrap(func(ctx context.Context, d *cli.Daemon, args []string) error {
				references, err := find(ctx, d, args)
				if err != nil {
					return err
				}
				request.References = references
				return copyLogs(c, ctx, d, request, show)
			})(cmd, args)
		},
	}
	flags := cmd.Flags()
	flags.BoolVarP(&request.Follow, "follow", "f", false, "keep printing new lines, also of new tasks, until Ctrl-C")
	flags.VarP(&opt.Parsed[int64]{Value: &request.Tail, Kind: "N|all", Parse: opt.ParseTail}, "tail", "n",
		"start with the last N lines of each task (default all)")
	cli.PeriodFlags(flags, "only lines", &request.SinceNs, &request.UntilNs)
	flags.BoolVarP(&show.timestamps, "timestamps", "t", false, "show the time of each line")
	flags.BoolVar(&show.details, "details", false, "show the labels of the task that wrote a line (--container-label)")
	flags.BoolVar(&show.raw, "raw", false, "print the output of the tasks unchanged, without task names")
	flags.BoolVar(&show.noResolve, "no-resolve", false, "show the IDs of services and nodes, not their names")
	flags.BoolVar(&show.noTaskIDs, "no-task-ids", false, "leave the IDs of tasks out of their names")
	flags.BoolVar(&show.noTrunc, "no-trunc", false, "show IDs in full")
	return cmd
}

// logFlags control how log lines are shown.
type logFlags struct{ timestamps, details, raw, noResolve, noTrunc, noTaskIDs bool }

// copyLogs prints lines until the stream ends.
func copyLogs(c *cli.Run, ctx context.Context, d *cli.Daemon, request *api.ControlLogsRequest, show logFlags) error {
	p := logPrinter{logFlags: show, stdout: c.Stdout, stderr: c.Stderr, origin: (&origins{logFlags: show, d: d, known: map[string]origin{}}).of}
	warn := func(text string) error {
		err := p.breakLine()
		if err == nil {
			c.Warn("%s", text)
		}
		return err
	}
	r := logReader{d: d, request: request, warn: warn, each: func(chunk *api.LogChunk) error {
		switch {
		case chunk.GetNotice():
			return warn(string(chunk.GetData()))
		case show.raw && chunk.GetEnd() == api.LineEnd_LINE_END_UNKNOWN && !p.unsure:
			p.unsure = true
			c.Warn("the output of task %s may have missing or extra newlines: "+
				"the version of Warden or Docker Engine on its node does not record the end of the last line and of lines over %d KiB",
				chunk.GetTaskId(), warden.LogLineMax>>10)
		}
		return p.print(ctx, chunk)
	}}
	err := r.read(ctx)
	return cmp.Or(p.breakLine(), err)
}

// logPrinter prints the lines of several tasks.
type logPrinter struct {
	logFlags
	stdout, stderr io.Writer
	origin         func(context.Context, *api.LogChunk) origin
	unsure         bool // the user has been warned that line ends may be wrong

	open   io.Writer // the stream with an unfinished last line, or nil
	openOf string    // ID of the task that wrote the unfinished line
}

// breakLine ends an unfinished line, before other output or at the end of the logs. It does nothing
// for raw output.
func (p *logPrinter) breakLine() error {
	if p.open == nil || p.raw {
		return nil
	}
	_, err := io.WriteString(p.open, "\n")
	p.open = nil
	return ui.WriteFailed(err)
}

func (p *logPrinter) print(ctx context.Context, chunk *api.LogChunk) error {
	out := p.stdout
	if chunk.GetStderr() {
		out = p.stderr
	}
	var line []byte
	if p.open != out || p.openOf != chunk.GetTaskId() {
		if err := p.breakLine(); err != nil {
			return err
		}
		line = p.head(ctx, chunk)
	}
	line = append(line, chunk.GetData()...)
	p.open, p.openOf = out, chunk.GetTaskId()
	if chunk.GetEnd() != api.LineEnd_LINE_END_NONE {
		line, p.open = append(line, '\n'), nil
	}
	_, err := out.Write(line)
	return ui.WriteFailed(err)
}

// head returns the prefix of a line.
func (p *logPrinter) head(ctx context.Context, chunk *api.LogChunk) (head []byte) {
	if !p.raw {
		head = append(head, p.origin(ctx, chunk).name+"    | "...)
	}
	if p.timestamps {
		head = append(time.Unix(0, chunk.GetTimeNs()).UTC().AppendFormat(head, time.RFC3339Nano), ' ')
	}
	if p.details {
		if labels := p.origin(ctx, chunk).labels; labels != "" {
			head = append(head, labels+" "...)
		}
	}
	return head
}

// origins names the tasks that write lines. Not safe for concurrent use.
type origins struct {
	logFlags
	d     *cli.Daemon
	known map[string]origin
}

type origin struct {
	name   string // "service.slot.task@host"
	labels string // of the task
}

// of returns the origin of a line. It looks up each task once and caches the result.
func (o *origins) of(ctx context.Context, chunk *api.LogChunk) origin {
	id := chunk.GetTaskId()
	if known, ok := o.known[id]; ok {
		return known
	}
	task, _ := cli.One(cli.Incidentally(ctx), o.d, api.Kind_KIND_TASK, true, (*api.Object).GetTask, id)
	node, _ := cli.One(cli.Incidentally(ctx), o.d, api.Kind_KIND_NODE, true, (*api.Object).GetNode, chunk.GetNodeId())
	o.known[id] = origin{ui.Clean(o.writer(chunk, task, node.GetHostname())), ui.Clean(ui.LabelText(task.GetSpec().GetLabels()))}
	return o.known[id]
}

// writer names the task and the node of a line. task is nil and hostname empty where the record is
// gone. Pure.
func (f logFlags) writer(chunk *api.LogChunk, task *api.Task, hostname string) string {
	id := ui.ShortID
	if f.noTrunc {
		id = func(whole string) string { return whole }
	}
	if f.noResolve || hostname == "" {
		hostname = id(chunk.GetNodeId())
	}
	if task == nil { // Only its ID is left to name the task.
		return id(chunk.GetTaskId()) + "@" + hostname
	}
	name := task.Name()
	if f.noResolve {
		name = fmt.Sprintf("%s.%d", id(task.GetServiceId()), task.GetSlot())
	}
	if !f.noTaskIDs {
		name += "." + id(chunk.GetTaskId())
	}
	return name + "@" + hostname
}
