package control_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"warden"
	"warden/api"
	"warden/control/internal/volumes"
	"warden/store"
	"warden/store/storetest"
)

// mounting returns a service with one replica. Each word is a constraint, "global", or a volume,
// which may end in ":ro".
func mounting(name, words string) *api.Service {
	s := storetest.Service(name, "default")
	s.Spec.Replicas = 1
	for word := range strings.FieldsSeq(words) {
		switch source, reads := strings.CutSuffix(word, ":ro"); {
		case word == "global":
			s.Spec.Mode, s.Spec.Replicas = api.ServiceMode_SERVICE_MODE_GLOBAL, 0
		case strings.Contains(word, "="):
			s.Spec.Task.Constraints = append(s.Spec.Task.Constraints, "node.hostname"+word)
		default:
			mounts := storetest.Mount(s, source).Spec.Task.Mounts
			mounts[len(mounts)-1].ReadOnly, s.Spec.Task.Templates = reads, strings.Contains(source, ".Node")
		}
	}
	return s
}

// A dry run, the deploy and `status` say the same about data that is elsewhere, until it is
// accepted.
func TestDataElsewhereIsAnnounced(t *testing.T) {
	a, b, far := worker("a"), worker("b"), worker("far")
	b.Description.EngineVolumes = []string{"old", "logs-b", "restored", "`id`"}
	far.Zone, far.Description.EngineVolumes = "pci", []string{"cards"}
	restored := volumeOn(a, "restored", "", 0)
	restored.Confirmed = true
	records := []store.Record{a, b, far, restored, volumeOn(a, "left", "gone", 1), volumeOn(a, "blank", "", 0), volumeOn(far, "cards", "gone", 1),
		mounting("db", "data twice"), volumeOn(a, "data", "db", 1), volumeOn(a, "twice", "db", 1), volumeOn(b, "twice", "db", 2),
		mounting("web", "uploads"), volumeOn(b, "uploads", "web", 1),
		mounting("soon", "next"), mounting("pinned", "there ==a"), mounting("agent", "each global")}
	for words, want := range map[string]string{
		"data:ro": "", "data ==a": "", "next:ro": "", "there ==a": "", "each:ro": "", "twice:ro ==b": "",
		"restored": "", "restored:ro": "", "blank ==b": "", "cards": "", "left global": "",

		"data":                    "`wardenctl service update --constraint-add 'node.hostname==a' new`",
		"data:ro global":          "will not share volume data with service db",
		"data:ro ==b":             "`wardenctl volume move --node a --to b data`",
		"there":                   "give both services the constraint node.hostname==a",
		"next:ro ==b":             "give both services the constraint node.hostname==b",
		"data:ro next:ro":         "needs its volumes on one node",
		"restored ==b":            "`wardenctl volume move --node a --to b restored`",
		"left:ro ==b":             "`wardenctl volume move --node a --to b left`",
		"old":                     "| wardenctl volume restore --node b old -` as root on b",
		"old:ro":                  "--node b old -`",
		"old global":              "--node b old -`",
		"old ==a":                 "--node a old -` as root on b",
		"logs-{{.Node.Hostname}}": "--node b logs-b -`",
	} {
		t.Run(words, func(t *testing.T) {
			w, create := newWorld(t, records...), &api.CreateServiceRequest{Spec: mounting("new", words).Spec}
			var planned []string
			plan := &api.CheckPlanRequest{Steps: []*api.PlanStep{{Of: &api.PlanStep_CreateService{CreateService: create}}}}
			for _, f := range do[*api.CheckPlanReply](t, w.Server, "CheckPlan", plan).Verdicts[0].Findings {
				planned = append(planned, f.Text)
			}
			notes := func() []string {
				return slices.DeleteFunc(do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).Notes,
					func(note string) bool { return !strings.HasPrefix(note, "service new ") })
			}
			warned := do[*api.ChangeReply](t, w.Server, "CreateService", create).Warnings
			if len(warned) != min(1, len(want)) || !strings.Contains(strings.Join(warned, ""), want) {
				t.Errorf("CreateService warns %q, want %q", warned, want)
			}
			if !slices.Equal(planned, warned) || !slices.Equal(notes(), warned) {
				t.Errorf("the plan says %q, and status says %q, want %q", planned, notes(), warned)
			}
			do[*api.ChangeReply](t, w.Server, "AcceptEmptyVolumes", &api.ReferenceRequest{Reference: "new"})
			if left := notes(); len(left) > 0 {
				t.Errorf("after accept-empty, status says %q", left)
			}
		})
	}
}

// A reader from an earlier release keeps its own volume, and `status` says that it does.
func TestAnOlderReaderIsNamed(t *testing.T) {
	a, b := worker("a"), worker("b")
	w := newWorld(t, a, b, mounting("db", "data"), volumeOn(a, "data", "db", 1), mounting("backup", "data:ro"), volumeOn(b, "data", "backup", 1))
	notes := strings.Join(do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).Notes, "\n")
	if strings.Count(notes, "will not share") != 1 || !strings.Contains(notes, "service backup will not share volume data with service db") {
		t.Errorf("the notes are %q, want one about the service backup", notes)
	}
}

func TestALossOffersTheRestoreFirst(t *testing.T) {
	a, b, c := worker("a"), worker("b"), worker("c")
	w := newWorld(t, a, b, c, mounting("db", "data"), volumeOn(a, "data", "db", 1), volumeOn(b, "data", "db", 2))
	if _, err := w.As(root).RemoveNode(t.Context(), &api.RemoveNodeRequest{Reference: "a", Force: true}); err != nil {
		t.Fatal(err)
	}
	_, loss, _ := strings.Cut(do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).String(), "has lost its data")
	if _, first, _ := strings.Cut(loss, "`"); !strings.HasPrefix(first, "wardenctl volume restore --identity KEYFILE --node c --for db.1 data FILE`") {
		t.Errorf("status says %q, want a restore on c first", loss)
	}
	w.cluster.liveness[c.Id] = api.Liveness_LIVENESS_DOWN
	if got := do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).String(); !strings.Contains(got, "KEYFILE --node NODE") {
		t.Errorf("status says %q, want no restore on a node that is down", got)
	}
}

func TestABackupMayReplaceTheVolumeOfAReader(t *testing.T) {
	a, b, reader := worker("a"), worker("b"), mounting("reader", "data:ro")
	reader.FollowsData, b.Description.ApplyVersion = true, warden.ApplyVersion
	w := copying(t, a, b, reader, mounting("db", "data"), volumeOn(a, "data", "db", 1))
	storetest.Propose(t, w.store, store.Put(storetest.Placed(storetest.Task(reader, 1), b.Id), 0))
	w.removeNode("a")
	w.wantStatus("--node b --for db.1 data", "--node NODE")
	v := w.store.View()
	if owner, _, err := volumes.OwnerOfRestored(v, b, v.Volume(b.Id, "data"), "db.1"); owner.GetServiceName() != "db" {
		t.Errorf("OwnerOfRestored = %v, %v, want db.1", owner, err)
	}
}

func TestFailedMoveKeepsTheVolumeOfAReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, reader := worker("a"), worker("b"), mounting("reader", "data:ro")
		reader.FollowsData, b.Description.ApplyVersion = true, warden.ApplyVersion
		w := copying(t, a, b, reader, mounting("db", "data logs"), volumeOn(a, "data", "db", 1), volumeOn(a, "logs", "db", 1))
		task := storetest.Placed(storetest.Task(reader, 1), b.Id)
		storetest.Propose(t, w.store, store.Put(task, 0))
		storetest.Propose(t, w.store, storetest.Report(task, api.TaskState_TASK_COMPLETE))
		w.ask = func(start *api.TransferStart) error {
			if start.Volume == "data" {
				return nil
			}
			return warden.Errorf(warden.CodeTooLarge, "", "the disk is full")
		}
		if wantError(t, "the move", w.move("b", "data", "logs"), warden.CodeTooLarge, "nothing has moved"); len(w.deleted) > 0 {
			t.Errorf("the move has deleted %v", w.deleted)
		}
	})
}
