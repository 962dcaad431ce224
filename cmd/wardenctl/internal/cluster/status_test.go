package cluster

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/clients/finding"
)

// TestStatusJSON shows what programs rely on: the names and the shape of `status --json`.
func TestStatusJSON(t *testing.T) {
	facts := &api.Facts{
		TimeNs: clitest.Now.UnixNano(), Version: "1.0.0",
		Node: &api.NodeFacts{State: "running", Role: "manager", LockState: "unlocked", UnlockKeyId: "key0000001", DekGeneration: 2,
			LeafNotAfterNs: clitest.Now.Add(time.Hour).UnixNano(),
			Session:        true, SessionSinceNs: clitest.Before(time.Hour), Tasks: []*api.TaskCount{{State: "running", Count: 2}},
			Installs: []*api.RenewalCount{{Result: "ok", Count: 1}}},
		Manager: &api.ManagerFacts{Ready: true, Refusals: []*api.RefusalCount{{Door: "join", Code: "unknown-token", Count: 3}},
			Dispatch: &api.Histogram{Bounds: []float64{.001, 1}, Counts: []uint64{4, 1}, Count: 6, SumSeconds: 2.5},
			Raft:     &api.RaftFacts{Term: 7, Leading: true, LastIndex: 1 << 60}},
		Cluster: &api.ClusterFacts{IssuingGeneration: 1, Unplaced: []*api.ReasonCount{{Reason: "down", Count: 9}}},
	}
	h := &health{info: &api.InfoReply{State: "running", Role: api.Role_ROLE_MANAGER, NodeId: "m1", Hostname: "m1", SessionManager: "m1"},
		cluster: &api.StatusReply{LeaderId: "m1", LeaderHostname: "m1", Managers: 1, ManagersReachable: 1,
			Findings: finding.List{finding.Other.New("web: 1 of 2 tasks running")}, Facts: facts}}
	var out bytes.Buffer
	if err := ui.WriteObject(&out, h.view(clitest.Now)); err != nil {
		t.Fatal(err)
	}
	clitest.Golden(t, "status.json", out.Bytes())

	var screen struct {
		State string
		Facts struct {
			Time    time.Time
			Node    struct{ Tasks []struct{ Count int } }
			Manager struct {
				Raft struct{ LastIndex uint64 }
			}
			Leader *struct{}
		}
	}
	if err := json.Unmarshal(out.Bytes(), &screen); err != nil || screen.Facts.Manager.Raft.LastIndex != 1<<60 ||
		!screen.Facts.Time.Equal(clitest.Now) || screen.Facts.Leader != nil {
		t.Errorf("what was printed reads as %+v, %v", screen, err)
	}
	// The facts of Info stand in where there is no manager to ask.
	h.info.Facts, h.cluster = facts, nil
	out.Reset()
	if err := ui.WriteObjects(&out, []dockerview.Object{h.view(clitest.Now)},
		"{{.Facts.Manager.Raft.Term}} {{(index .Facts.Manager.Refusals 0).Code}} {{.Facts.Leader}}"); err != nil ||
		out.String() != "7 unknown-token <no value>\n" {
		t.Errorf("--format of facts = %q, %v", out.String(), err)
	}
}

func TestEventFilters(t *testing.T) {
	f, err := opt.ParseFilters([]string{"event=create", "name=web"}, "event", "name")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		event *api.Event
		want  bool
	}{
		{&api.Event{Action: "create", Name: "web-1"}, true},
		{&api.Event{Action: "create", Name: "db"}, false},
		{&api.Event{Action: "remove", Name: "web-1"}, false},
		{&api.Event{Action: "resync"}, true}, // what was missed is not known
	} {
		if got := eventFits(c.event, f); got != c.want {
			t.Errorf("eventFits(%v) = %v, want %v", c.event, got, c.want)
		}
	}
}

// TestStatusLeadsWithTheCause: the error of status has the daemon's first trouble and its hint, and
// not the effects of that trouble.
func TestStatusLeadsWithTheCause(t *testing.T) {
	troubles := []*api.ErrorDetail{{Text: "the disk is full", Hint: "make room"}, {Text: "another trouble", Hint: "another hint"}}
	for _, h := range []*health{
		{info: &api.InfoReply{State: "running", Role: api.Role_ROLE_WORKER, Troubles: troubles}},
		{info: &api.InfoReply{State: "running", Role: api.Role_ROLE_MANAGER, Troubles: troubles},
			cluster: &api.StatusReply{Findings: finding.List{finding.Other.New("no leader answers")}}},
	} {
		if err := h.verdict(clitest.Now); err == nil || !strings.Contains(err.Error(), "the disk is full") ||
			warden.HintOf(err) != "make room" {
			t.Errorf("verdict(%v) = %v, hint %q; want the first trouble and its hint", h.info, err, warden.HintOf(err))
		}
	}
}

func TestAReasonDoesNotRepeatTheState(t *testing.T) {
	got := problemLines([]*api.TaskProblem{{ServiceName: "web", Slot: 1, TaskId: "t1", State: "starting", Reason: "starting"}})
	if want := "web.1 (t1): starting"; got[0] != want {
		t.Errorf("problemLines() = %q, want %q", got, want)
	}
}
