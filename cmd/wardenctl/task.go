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
	return group("task", "Show tasks", "  wardenctl task inspect 5f0r2k", taskInspectCommand(c))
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
	return flags.print(c, taskListing(tasks, flags, time.Now()))
}

// taskListing has the tasks as api.CompareTasks sorts them; in the default table the older ones of a slot hang below the newest, as
// Docker draws them. The table says which tasks are up to date while some that it shows are not, and where they are if
// one of the first has an address: last, where it moves no column that scripts know.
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
	state := title(t.GetStatus().GetState().Word())
	if since == 0 {
		return state
	}
	return state + " " + ago(since, now)
}
