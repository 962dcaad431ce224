// Package tasks has the commands that list and inspect tasks, print their logs, and run programs
// in them.
package tasks

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
)

func Command(c *cli.Run) *cobra.Command {
	return opt.Group("task", "Show tasks, and run commands in them", "  wardenctl task ls\n  wardenctl task exec -it web.1 sh",
		listCommand(c), inspectCommand(c), taskLogsCommand(c), taskExecCommand(c))
}

func listCommand(c *cli.Run) *cobra.Command {
	flags := cli.ListFlags{Kind: api.Kind_KIND_TASK}
	return flags.Ls(&cobra.Command{
		Short:   "List the tasks of all services",
		Example: "  wardenctl task ls\n  wardenctl task ls --zone prod --filter desired-state=running",
		RunE: flags.Browsing(c, func(ctx context.Context, d *cli.Daemon, r *api.BrowseRequest, _ []string) error {
			return Print(ctx, c, d, &flags, r)
		}),
	})
}

func inspectCommand(c *cli.Run) *cobra.Command {
	return c.Inspect(api.Kind_KIND_TASK, &cobra.Command{
		Use:     "inspect TASK...",
		Short:   "Show tasks as JSON or text",
		Long:    "Show tasks as JSON or text. " + nameHelp,
		Example: "  wardenctl task inspect --pretty web.2\n  wardenctl task inspect --format '{{.Status.State}}: {{.Status.Err}}' 5f0r2k",
	}, func(ctx context.Context, d *cli.Daemon, ref string) (dockerview.Object, error) {
		ref, err := newest(ctx, d, ref)
		if err != nil {
			return nil, err
		}
		tasks, err := cli.Listed(ctx, d, api.Kind_KIND_TASK, false, (*api.Object).GetTask, ref)
		if err != nil {
			return nil, err
		}
		if len(tasks) != 1 {
			return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, "", "there is no task %q", ref),
				"see `wardenctl service ps SERVICE`")
		}
		return dockerview.Task(tasks[0]), nil
	}, ui.TaskFacts...)
}

// Print lists the tasks that are asked for.
func Print(ctx context.Context, c *cli.Run, d *cli.Daemon, flags *cli.ListFlags, r *api.BrowseRequest) error {
	tasks, err := d.Browse(ctx, r)
	if err != nil {
		return err
	}
	tasks.Warn(c)
	return flags.Print(c, TaskListing(tasks, flags, time.Now()))
}

// TaskListing returns the table of tasks, in the order of api.CompareTasks. As in Docker, the
// default table indents a slot's older tasks below the newest. It adds the column UpToDate if any
// listed task is outdated. It adds Address if a task in the first piece has an address. Address
// comes last, so that it moves no column that scripts rely on.
func TaskListing(tasks *cli.Lines, flags *cli.ListFlags, now time.Time) ui.Listing {
	l := ui.Listing{
		Fields: []string{"ID", "Name", "Image", "Node", "NodeID", "Service", "Slot", "Zone", "DesiredState", "CurrentState", "UpToDate",
			"Address", "Error"},
		Shown: []string{"ID", "Name", "Image", "Node", "DesiredState", "CurrentState", "Error"},
	}
	if tasks.Outdated {
		l.Shown = slices.Insert(l.Shown, len(l.Shown)-1, "UpToDate")
	}
	if tasks.Addressed {
		l.Shown = append(l.Shown, "Address") // after the columns that scripts know
	}
	above := ""
	l.Rows = tasks.Rows(func(line *api.Line) ui.Row {
		t := line.GetObject().GetTask()
		shown, service, node := t.Name(), t.GetServiceName(), cmp.Or(line.GetHostname(), ui.ShortID(t.GetNodeId()))
		if flags.Ids {
			shown, service, node = t.GetServiceId()+strings.TrimPrefix(shown, service), t.GetServiceId(), t.GetNodeId()
		}
		if slot := t.GetServiceId() + shown; slot == above && flags.Format == "" {
			shown = ` \_ ` + shown
		} else {
			above = slot
		}
		fresh := ""
		if line.Current != nil && t.GetDesiredState() == api.TaskState_TASK_RUNNING {
			fresh = map[bool]string{true: "yes", false: "no"}[line.GetCurrent()]
		}
		return ui.Row{
			"ID": flags.ID(t.GetId()), "Name": shown, "Image": flags.Image(t.GetSpec().GetImage()), "Node": node, "NodeID": t.GetNodeId(),
			"Service": service, "Slot": fmt.Sprint(t.GetSlot()), "Zone": t.GetSpec().GetZone(),
			"DesiredState": ui.Title(t.ShownDesiredState().Word()), "CurrentState": currentState(t, now), "UpToDate": fresh,
			"Address": t.GetAddress(), "Error": cmp.Or(t.Reason(), whyNoIPv6Clients(t)),
		}
	})
	return l
}

// whyNoIPv6Clients names the published ports on which a task listens only over IPv4, or returns "".
// The task is healthy, so this is no part of Task.Reason, on which deploys and `status` act. Pure.
func whyNoIPv6Clients(t *api.Task) string {
	onlyIPv4 := api.PortsWithout(t.GetStatus().GetIpv6().GetSilent(), t.GetStatus().GetSilent())
	if len(onlyIPv4) == 0 || !t.Routed() {
		return ""
	}
	return "IPv6 clients are refused: the program listens on " + api.PortsText(onlyIPv4) + " only over IPv4; " +
		"make it listen on [::] too, or use a proxy"
}

// currentState returns the state and its age: "Running 5 minutes ago". Pure.
func currentState(t *api.Task, now time.Time) string {
	since := cmp.Or(t.GetStatus().GetTimeNs(), t.GetMeta().GetUpdatedNs())
	if t.Absent() {
		since = t.GetAbsentSinceNs()
	}
	state := ui.Title(t.ShownState())
	if since == 0 {
		return state
	}
	return state + " " + ui.Ago(since, now)
}
