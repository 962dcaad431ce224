package main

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
	"warden/dockerview"
)

func taskCommand(c *cli) *cobra.Command {
	return group("task", "Show tasks, and run commands in them", "  wardenctl task inspect 5f0r2k\n  wardenctl task exec -it web.1 sh", taskInspectCommand(c), taskExecCommand(c))
}

func taskInspectCommand(c *cli) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:               "inspect TASK...",
		Short:             "Show tasks as JSON",
		Example:           "  wardenctl task inspect 5f0r2k\n  wardenctl task inspect --format '{{.Status.State}}: {{.Status.Err}}' 5f0r2k",
		Args:              takes(1, -1),
		ValidArgsFunction: names(c, api.Kind_KIND_TASK),
		RunE: c.reading(inspecting(c, &format, func(ctx context.Context, d *daemon, ref string) (dockerview.Object, error) {
			tasks, err := listed(ctx, d, api.Kind_KIND_TASK, false, (*api.Object).GetTask, ref)
			if err != nil {
				return nil, err
			}
			if len(tasks) != 1 {
				return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, "", "there is no task %q", ref), "see `wardenctl service ps SERVICE`")
			}
			return dockerview.Task(tasks[0]), nil
		})),
	}
	formatFlag(cmd, &format)
	return cmd
}

// addForTasks declares the flags of a list of tasks.
func (f *listFlags) addForTasks(cmd *cobra.Command) {
	f.add(cmd, api.FilterKeys(api.Kind_KIND_TASK)...)
	cmd.Flags().BoolVar(&f.ids, "no-resolve", false, "show the IDs of services and nodes, not their names")
}

// printTasks lists the tasks that are asked for.
func printTasks(c *cli, ctx context.Context, d *daemon, flags *listFlags, r *api.BrowseRequest) error {
	tasks, err := d.browse(ctx, r)
	if err != nil {
		return err
	}
	tasks.warn(c)
	return flags.print(c, taskListing(tasks, flags, time.Now()))
}

// taskListing returns the table of tasks, in the order of api.CompareTasks. As in Docker, the
// default table indents a slot's older tasks below the newest. It adds the column UpToDate if any
// listed task is outdated. It adds Address if a task in the first piece has an address. Address
// comes last, so that it moves no column that scripts rely on.
func taskListing(tasks *lines, flags *listFlags, now time.Time) listing {
	l := listing{
		fields: []string{"ID", "Name", "Image", "Node", "NodeID", "Service", "Slot", "Zone", "DesiredState", "CurrentState", "UpToDate", "Address", "Error"},
		shown:  []string{"ID", "Name", "Image", "Node", "DesiredState", "CurrentState", "Error"},
	}
	if tasks.outdated {
		l.shown = slices.Insert(l.shown, len(l.shown)-1, "UpToDate")
	}
	if tasks.addressed {
		l.shown = append(l.shown, "Address") // after the columns that scripts know
	}
	above := ""
	l.rows = tasks.rows(func(line *api.Line) row {
		t := line.GetObject().GetTask()
		shown, service, node := t.Name(), t.GetServiceName(), cmp.Or(line.GetHostname(), shortID(t.GetNodeId()))
		if flags.ids {
			shown, service, node = t.GetServiceId()+strings.TrimPrefix(shown, service), t.GetServiceId(), t.GetNodeId()
		}
		if slot := t.GetServiceId() + shown; slot == above && flags.format == "" {
			shown = ` \_ ` + shown
		} else {
			above = slot
		}
		fresh := ""
		if line.Current != nil && t.GetDesiredState() == api.TaskState_TASK_RUNNING {
			fresh = map[bool]string{true: "yes", false: "no"}[line.GetCurrent()]
		}
		return row{
			"ID": flags.id(t.GetId()), "Name": shown, "Image": flags.image(t.GetSpec().GetImage()), "Node": node, "NodeID": t.GetNodeId(),
			"Service": service, "Slot": fmt.Sprint(t.GetSlot()), "Zone": t.GetSpec().GetZone(),
			"DesiredState": title(t.ShownDesiredState().Word()), "CurrentState": currentState(t, now), "UpToDate": fresh, "Address": t.GetAddress(), "Error": t.Reason(),
		}
	})
	return l
}

// currentState returns the state and its age: "Running 5 minutes ago". Pure.
func currentState(t *api.Task, now time.Time) string {
	since := cmp.Or(t.GetStatus().GetTimeNs(), t.GetMeta().GetUpdatedNs())
	if t.Absent() {
		since = t.GetAbsentSinceNs()
	}
	state := title(t.ShownState())
	if since == 0 {
		return state
	}
	return state + " " + ago(since, now)
}
