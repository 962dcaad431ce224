package tasks

import (
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
)

// Tables, filters and inspect agree that a task which has ended for good is not desired to run.
func TestDesiredStateOfEndedTasks(t *testing.T) {
	const running, shutdown = api.TaskState_TASK_RUNNING, api.TaskState_TASK_SHUTDOWN
	for _, c := range []struct {
		desired, state api.TaskState
		want           string
	}{
		{running, running, "running"},
		{running, api.TaskState_TASK_COMPLETE, "complete"},
		{running, api.TaskState_TASK_FAILED, "shutdown"},
		{shutdown, api.TaskState_TASK_COMPLETE, "shutdown"},
	} {
		task := &api.Task{ServiceName: "import", Slot: 1, DesiredState: c.desired, Status: &api.TaskStatus{State: c.state}}
		flags := &cli.ListFlags{Kind: api.Kind_KIND_TASK, Filters: []string{"desired-state=" + c.want}}
		request, err := flags.Request(t.Context(), nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		found := (*cli.Lines)(clitest.Lines(api.Kind_KIND_TASK, []*api.Line{{Object: &api.Object{Of: &api.Object_Task{Task: task}}}},
			request.GetFilters()))
		var table strings.Builder
		if err := TaskListing(found, flags, time.Now()).Write(&table, "{{.DesiredState}}"); err != nil ||
			table.String() != ui.Title(c.want)+"\n" {
			t.Errorf("%v: the list with the filter %s = %q, %v, want %s", task, flags.Filters, table.String(), err, ui.Title(c.want))
		}
		if text, err := dockerview.JSON(dockerview.Task(task)); err != nil || !strings.Contains(text, `"DesiredState":"`+c.want+`"`) {
			t.Errorf("%v: inspect = %s, %v, want the desired state %s", task, text, err, c.want)
		}
	}
}
