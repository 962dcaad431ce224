package dashboard

import (
	"strings"
	"testing"

	"warden/api"
	"warden/executor"
	"warden/internal/clients/finding"
	"warden/store"
	"warden/store/storetest"
)

// sceneOf returns a scene with the service and its tasks of slot 1. The newest status comes first.
func sceneOf(sv *api.Service, statuses ...*api.TaskStatus) *scene {
	s := &scene{records: records{services: map[string]*api.Service{sv.Id: sv}, tasks: map[string][]*api.Line{}}}
	for _, st := range statuses {
		task := storetest.Task(sv, 1)
		task.Status = st
		s.tasks[sv.Id] = append(s.tasks[sv.Id], &api.Line{Object: store.Wrap(task)})
	}
	return s
}

func failedWith(message, text string) *api.TaskStatus {
	return &api.TaskStatus{State: api.TaskState_TASK_FAILED, Message: message, Error: text}
}

func TestUnknownErrorOfATaskIsHidden(t *testing.T) {
	const hidden = "its node has reported an error, which `wardenctl service ps` shows"
	for _, c := range []struct {
		status    *api.TaskStatus
		runningNs int64
		want      string
	}{
		{failedWith("failed", "its last line was CANARY"), 1, hidden},
		{failedWith("failed", "it ended at once, and printed CANARY"), 0, hidden},
		{failedWith("could not be started", "it printed CANARY"), 1, hidden},
		{&api.TaskStatus{State: api.TaskState_TASK_REJECTED, Error: "it printed CANARY"}, 1, hidden},
		{&api.TaskStatus{State: api.TaskState_TASK_STARTING, Error: "a probe printed CANARY"}, 0, hidden},
		{failedWith("lost", "the task is not on this node any more: CANARY"), 1, "the task is not on this node any more"},

		{failedWith("could not be started", "pulling web:1: no such image"), 0, "pulling web:1: no such image"},
		{&api.TaskStatus{State: api.TaskState_TASK_REJECTED, Error: "/data is no folder"}, 0, "/data is no folder"},
		{&api.TaskStatus{State: api.TaskState_TASK_PENDING, Message: "no node in the zone"}, 0, "no node in the zone"},
	} {
		if got := reasonOf(&api.Task{Status: c.status, RunningNs: c.runningNs}); got != c.want {
			t.Errorf("reasonOf(%v, running since %d) = %q, want %q", c.status, c.runningNs, got, c.want)
		}
	}
	for _, text := range []string{
		executor.HostStopped, executor.HostRestarted, executor.LeaseEnded,
		"the node reported an error; the details need the role deployer",
		"the task did not end within 1m30s, the job's --job-timeout",
		"the node had no contact with a manager for longer than 1h0m0s, the offline limit of its zone",
		"reading /run/next: login is not a regular file",
	} {
		if got := reasonOf(&api.Task{Status: failedWith("failed", text), RunningNs: 1}); got != text {
			t.Errorf("reasonOf(the error %q) = %q, want that error", text, got)
		}
	}
}

func TestUnknownMessageOfAnUpdateIsHidden(t *testing.T) {
	const whole = "(the whole message)"
	for message, want := range map[string]string{
		"a new task printed CANARY":                          "the reason may quote a task; `wardenctl service inspect web` shows it",
		"web.1 printed CANARY: exit code 3":                  "the reason may quote a task; `wardenctl service inspect web` shows it",
		"web.1 ended after 1.5s with CANARY":                 "web.1 ended after 1.5s: exit code 3",
		"web.1 failed before it ran: CANARY":                 "web.1 failed before it ran: exit code 3",
		"web.12 takes no connections after 10m0s: CANARY":    "web.12 takes no connections after 10m0s",
		"web.2 is still starting after 10m0s: CANARY":        "web.2 is still starting after 10m0s",
		"zone pci forbids the host network":                  whole,
		"zone pci does not allow the image nginx: use other": whole,
		"the details need the role deployer":                 whole,
		"":                                                   whole,

		// An earlier crash in the slot is not the reason for a failed pull.
		"web.1 keeps running, because its node cannot pull the new image: no such image": whole,
	} {
		sv := storetest.Service("web", "default")
		sv.UpdateStatus = &api.UpdateStatus{State: api.UpdateState_UPDATE_PAUSED, Message: message}
		s := sceneOf(sv, &api.TaskStatus{State: api.TaskState_TASK_FAILED, ExitCode: 3, Error: "CANARY"})
		if want == whole {
			want = message
		}
		if got := s.updateOf(sv, 0).Message; got != want {
			t.Errorf("updateOf(the message %q) = %q, want %q", message, got, want)
		}
	}
}

func TestUnknownMessageOfARoundIsHidden(t *testing.T) {
	const (
		hidden  = "the reason may quote a task; `wardenctl service inspect changer` shows it"
		noValue = "task changer.1: the job wrote no first value to /run/next/login"
	)
	complete, running := &api.TaskStatus{State: api.TaskState_TASK_COMPLETE}, &api.TaskStatus{State: api.TaskState_TASK_RUNNING}
	failed := &api.TaskStatus{State: api.TaskState_TASK_FAILED, ExitCode: 3, Error: "exit code 3: CANARY"}
	for _, c := range []struct {
		message string
		tasks   []*api.TaskStatus
		want    string
	}{
		{"the job gave up with CANARY", nil, hidden},
		{"CANARY failed: exit code 3", nil, hidden},
		{"task changer.1: CANARY", []*api.TaskStatus{failed, complete}, hidden},
		{"task changer.1 failed: exit code 3: CANARY", []*api.TaskStatus{failed}, "task changer.1 failed: exit code 3"},
		{"the round took longer than 3 days (--job-timeout): CANARY", nil, "the round took longer than 3 days (--job-timeout)"},
		{"no node fits the job, which printed CANARY", nil, "no node fits the job"},

		{"the task was lost: its node is down", nil, "the task was lost: its node is down"},
		{noValue, []*api.TaskStatus{running, complete, failed}, noValue},
	} {
		sv := storetest.Service("changer", "default")
		sv.Spec.Task.Makes, sv.Rounds = &api.Making{Secrets: []string{"login"}}, &api.Rounds{Failures: 1, Message: c.message}
		if got := sceneOf(sv, c.tasks...).roundsOf(sv).Why; got != c.want {
			t.Errorf("roundsOf(the message %q) = %q, want %q", c.message, got, c.want)
		}
	}
}

func TestFindingsQuoteNoTask(t *testing.T) {
	stolen := func(step string) *api.Finding { return finding.StolenUsable.New("secret login, stolen from w1", step) }
	// The dashboard shows the advice in place of the steps that it cannot fill in.
	reload := finding.ReloadFailed.New("web", []string{"web.1"}, "exit code 1", ". The end of its output: CANARY", "Correct it")
	delete(reload.About, finding.Service)
	for found, want := range map[*api.Finding]string{
		stolen("job changer has not finished replacing it, because its round has failed (exit code 3: CANARY). The job tries again"): "" +
			"stolen from w1: job changer has not finished replacing it, because its round has failed; `wardenctl status`",
		stolen("job changer has reported a problem (a). CANARY). To try again"):               "job changer has reported a problem; `wardenctl status`",
		stolen("job changer says CANARY"):                                                     "stolen from w1: `wardenctl status`",
		stolen("job changer has kept this value. Change it at its source"):                    "job changer has kept this value. Change it at its source",
		stolen("revoke the stolen value at its issuer"):                                       "stolen from w1: revoke the stolen value at its issuer",
		{Code: "of-a-later-release", Severity: finding.Problem, Text: "web.1 printed CANARY"}: "reports [of-a-later-release]",
		{Code: "of-a-later-release", Severity: finding.Note, Text: "web.1 printed CANARY"}:    "reports [of-a-later-release]",
		finding.CrashLoop.New("web", "web.1", 2, "unhealthy: CANARY"):                         "web.1 has failed 2 times in a row",
		finding.StartLoop.New("web", "web.1", 2, "CANARY"):                                    "web.1 has failed 2 times in a row",
		reload: "the reload command has failed in web.1: exit code 1",
	} {
		s := &scene{records: records{cluster: &api.Cluster{}, status: &api.StatusReply{Findings: finding.List{found}}}}
		if got := text(s.findingRows(nil)); strings.Contains(got, "CANARY") || !strings.Contains(got, want) {
			t.Errorf("findingRows(%q) = %s, want %q and no quote", finding.Line(found), got, want)
		}
	}
}

func TestWhichAdviceIsPlain(t *testing.T) {
	for k, want := range map[*finding.Kind]bool{
		{Detail: "$How", Hint: "$Command", Advice: "Restart $Service"}: true,
		{Detail: "$Why"}: false,
		{Hint: "$Why"}:   false,
		{Advice: "$Why"}: false,
	} {
		if got := hasPlainAdvice(k); got != want {
			t.Errorf("hasPlainAdvice(detail %q, hint %q, advice %q) = %t, want %t", k.Detail, k.Hint, k.Advice, got, want)
		}
	}
}

func TestACrashLoopHasItsExitCodeAndItsLogs(t *testing.T) {
	web := storetest.Service("web", "default")
	s := sceneOf(web, &api.TaskStatus{State: api.TaskState_TASK_RUNNING},
		&api.TaskStatus{State: api.TaskState_TASK_FAILED, ExitCode: 3, Error: "exit code 3: CANARY"})
	s.cluster = &api.Cluster{}
	s.status = &api.StatusReply{Findings: finding.List{finding.CrashLoop.New("web", "web.1", 2, "exit code 3: CANARY")}}
	got := text(s.findingRows(map[string]serviceRow{web.Id: {Name: "web"}}))
	if strings.Contains(got, "CANARY") || !strings.Contains(got, "2 times in a row: exit code 3") || !strings.Contains(got, "service logs") {
		t.Errorf("findingRows() = %s, want the exit code, the command for the logs, and no quote", got)
	}
}
