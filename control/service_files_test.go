package control_test

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/identity"
	"warden/internal/clients/finding"
	"warden/policy"
	"warden/store"
	"warden/store/storetest"
)

// identified is a cluster with a workload CA, and the service cache in zone pci, which has two
// running tasks with an identity.
type identified struct {
	staffed
	cache *api.Service
}

// newIdentified lets change adjust the service and its tasks first.
func newIdentified(t *testing.T, change func(s *api.Service, tasks []*api.Task)) identified {
	n, s := worker("box"), storetest.Service("cache", "pci")
	n.Zone, s.Spec.Replicas, s.Spec.Task.Identity = "pci", 2, &api.TaskIdentity{}
	olga := &api.Operator{Id: staffID("olga"), Meta: &api.Meta{Version: 1}, Name: "olga", Grants: typedGrants("observer:pci"),
		Keys: []*api.OperatorKey{{Id: "key", Hash: storetest.Hash(), ExpiresNs: 1 << 62}}}
	tasks := []*api.Task{storetest.Placed(storetest.Task(s, 1), n.Id), storetest.Placed(storetest.Task(s, 2), n.Id)}
	for _, task := range tasks {
		task.Spec, task.RunningNs = s.Spec.Task, time.Now().UnixNano()
		task.Meta = &api.Meta{Version: 1, CreatedNs: task.RunningNs}
		task.Status = &api.TaskStatus{State: api.TaskState_TASK_RUNNING, Ready: true}
	}
	change(s, tasks)
	w := identified{newStaffed(t, n, s, olga, tasks[0], tasks[1]), s}
	w.must("ada", "RotateIdentity", &api.RotateIdentityRequest{})
	return w
}

// finishRotation takes the remaining steps, as the leader would.
func (w identified) finishRotation() {
	for w.store.View().Cluster().WorkloadCa.Rotation != nil {
		c := api.Clone(w.store.View().Cluster())
		identity.Step(c.WorkloadCa, time.Now())
		storetest.Propose(w.t, w.store, store.Put(c, c.Meta.Version))
	}
}

func (w identified) expose() {
	w.must("ada", "RotateIdentity", &api.RotateIdentityRequest{Compromised: true})
	w.finishRotation()
}

// aboutCache returns the findings on the service's files, each after its code.
func (w identified) aboutCache(who string) (lines []string) {
	for _, f := range w.must(who, "Status", &api.StatusRequest{}).(*api.StatusReply).Findings {
		if strings.HasPrefix(f.Text, "service cache: ") {
			lines = append(lines, f.Code+": "+finding.Line(f))
		}
	}
	return lines
}

func (w identified) stolen(who string) []string {
	return w.must(who, "Status", &api.StatusRequest{}).(*api.StatusReply).Stolen
}

func (w identified) answer(who string, a *api.AnswerExposure) error {
	_, err := callAs(w.t.Context(), w.Server, who, "UpdateService", &api.UpdateServiceRequest{Reference: "cache", Answer: a})
	return err
}

func (w identified) exposedBefore() uint64 { return w.store.View().Cluster().WorkloadCa.ExposedBefore }

func TestFindingsOnUnreadFiles(t *testing.T) {
	// A sixth of the lifetime is 12 hours.
	later, soon := time.Now().Add(13*time.Hour), time.Now().Add(11*time.Hour)
	hup := &api.TaskIdentity{Signal: "SIGHUP"}
	all := &api.Reloading{ReadExpiresNs: soon.UnixNano(), BundleUnread: true, Unwatched: "no inotify"}
	for name, c := range map[string]struct {
		id   *api.TaskIdentity
		seen *api.Reloading
		want []string
	}{
		"after a signal": {hup, &api.Reloading{ReadExpiresNs: later.UnixNano()}, []string{"svid-ignored", "cache.1, cache.2",
			warden.FormatTime(later), "`wardenctl service update --identity-files on-change=restart cache`", "!on-change=self"}},
		"about to expire": {hup, &api.Reloading{ReadExpiresNs: soon.UnixNano()}, []string{"svid-stale"}},
		"of a CA that has left": {hup, &api.Reloading{ReadExpiresNs: later.UnixNano(), ReadIssuer: []byte("gone")},
			[]string{"svid-stale", "has left the bundle"}},
		"without a setting": {&api.TaskIdentity{}, &api.Reloading{ReadExpiresNs: 1}, []string{"svid-unread", "expired at", "on-change=self"}},
		"unwatched":         {hup, &api.Reloading{Unwatched: "no inotify"}, []string{"reads-unwatched", "no inotify"}},
		"self":              {&api.TaskIdentity{OnChange: api.OnChange_ON_CHANGE_NONE}, all, nil},
		"restart":           {&api.TaskIdentity{OnChange: api.OnChange_ON_CHANGE_RESTART}, all, nil},
	} {
		w := newIdentified(t, func(s *api.Service, tasks []*api.Task) {
			s.Spec.Task.Identity, tasks[0].Status.Reloading, tasks[1].Status.Reloading = c.id, c.seen, c.seen
		})
		got := w.aboutCache("vic")
		if wantText(t, name, got, c.want...); len(got) != min(1, len(c.want)) {
			t.Errorf("%s: the findings are %q, want at most one for the service", name, got)
		}
	}
}

func TestAnUnreadBundleIsNamedBeforeAndAfterTheSwitch(t *testing.T) {
	w := newIdentified(t, func(s *api.Service, _ []*api.Task) { s.Spec.Task.Identity.Signal = "SIGHUP" })
	first, err := x509.ParseCertificate(w.store.View().Cluster().WorkloadCa.Cert)
	if err != nil {
		t.Fatal(err)
	}
	w.must("ada", "RotateIdentity", &api.RotateIdentityRequest{})
	report := storetest.Report(w.store.View().TasksBySlot(w.cache.Id, 2)[0], api.TaskState_TASK_RUNNING)
	report.GetReportTask().Status.Reloading = &api.Reloading{BundleUnread: true, ReadIssuer: first.SubjectKeyId,
		ReadExpiresNs: time.Now().Add(48 * time.Hour).UnixNano()}
	storetest.Propose(t, w.store, report)
	wantText(t, "during the overlap", w.aboutCache("vic"), "bundle-unread", "cache.2", "!cache.1", "signs from", "s left)", "svid-ignored")
	st := w.must("vic", "IdentityStatus", &api.IdentityStatusRequest{}).(*api.IdentityStatusReply)
	if len(st.Services) != 1 || st.Services[0].BundleUnread != 1 || st.Services[0].Deployable || st.StepEarliestNs < time.Now().UnixNano() {
		t.Errorf("IdentityStatus = %v until %d, want one unread bundle and a later step", st.Services, st.StepEarliestNs)
	}
	w.finishRotation()
	wantText(t, "afterwards", w.aboutCache("vic"), "signs already", "svid-stale")
	wantText(t, "the list after an ordinary rotation", w.stolen("ada"), "!workload CA")
}

// The state's time stands still between two commands, so it cannot tell that a grant has ended.
func TestAnEndedGrantMakesNoServiceDeployable(t *testing.T) {
	w := newIdentified(t, func(*api.Service, []*api.Task) {})
	w.expose()
	end := time.Now().Add(2 * time.Second)
	grants := append(typedGrants("observer:pci"), &api.Grant{Role: policy.Admin, EndsNs: end.UnixNano()})
	w.must("ada", "UpdateOperator", &api.UpdateOperatorRequest{Reference: "olga", Grants: grants})
	time.Sleep(time.Until(end))
	st := w.must("olga", "IdentityStatus", &api.IdentityStatusRequest{}).(*api.IdentityStatusReply)
	if len(st.Services) != 1 || st.Services[0].Deployable {
		t.Errorf("IdentityStatus = %v, want one service that olga may not deploy", st.Services)
	}
}

func TestWhoSeesTheOutputOfAReloadCommand(t *testing.T) {
	w := newIdentified(t, func(s *api.Service, tasks []*api.Task) {
		s.Spec.Task.Identity = nil // The command also serves secrets.
		tasks[0].Status.Reloading = &api.Reloading{CommandFailure: "exit code 1", CommandOutput: "NOAUTH\x1b[2J"}
	})
	for who, output := range map[string]string{"ada": `NOAUTH\x1b`, "olga": `NOAUTH\x1b`, "vic": "!NOAUTH"} {
		wantText(t, "the findings for "+who, w.aboutCache(who), "reload-failed", "cache.1: exit code 1", output, "!\x1b")
	}
	wantText(t, "a viewer's tasks", w.must("vic", "List", &api.ListRequest{Kind: api.Kind_KIND_TASK}), "exit code 1", "!NOAUTH")
}

func TestAFailedCommandIsCorrectedWhereItIsSet(t *testing.T) {
	for stack, want := range map[string]string{
		"":     "`wardenctl service update --reload-cmd COMMAND cache`",
		"shop": "`x-warden.reload_command` in the file of stack shop",
	} {
		w := newIdentified(t, func(s *api.Service, tasks []*api.Task) {
			s.Spec.Labels = map[string]string{api.StackLabel: stack}
			s.Spec.Task.ReloadCommand = []string{"CMD", "false"}
			tasks[0].Status.Reloading = &api.Reloading{CommandFailure: "exit code 1", BundleUnread: true}
		})
		lines := w.aboutCache("ada")
		wantText(t, "the findings", lines, "bundle-unread", "reload-failed")
		for _, line := range lines {
			wantText(t, "a finding", line, want, "!restart")
		}
	}
}

func TestFindingsOnRestartsThatAreHeldUp(t *testing.T) {
	const hour = int64(time.Hour)
	starting := func(_ *api.Service, t *api.Task) { t.Status = &api.TaskStatus{State: api.TaskState_TASK_STARTING} }
	failing := func(s *api.Service, t *api.Task) { starting(s, t); t.Restarts, t.RestartsOn = 1, t.NodeId }
	crashing := func(s *api.Service, t *api.Task) { starting(s, t); t.Restarts = 1 }
	for name, c := range map[string]struct {
		age    int64 // of cache.1, whose SVID lives 72 hours
		second func(*api.Service, *api.Task)
		want   []string
	}{
		"not due":              {47 * hour, failing, nil},
		"proceeding":           {61 * hour, starting, nil},
		"another slot crashes": {49 * hour, crashing, nil},
		"failing":              {49 * hour, failing, []string{"restart-held", "restart of cache.1 is", "cache.2 has failed"}},
		"late":                 {61 * hour, failing, []string{"restart-late", "expires at"}},
		"no node": {49 * hour, func(_ *api.Service, t *api.Task) {
			t.RestartsOn = t.NodeId
			t.NodeId, t.Status = "", &api.TaskStatus{State: api.TaskState_TASK_PENDING, ReasonClass: "memory", Message: "no suitable node"}
		}, []string{"restart-held", "cache.2 waits for a node (no suitable node)"}},
		"paused": {49 * hour, func(s *api.Service, _ *api.Task) {
			s.UpdateStatus = &api.UpdateStatus{State: api.UpdateState_UPDATE_PAUSED}
		}, []string{"restart-held", "the update is paused"}},
	} {
		w := newIdentified(t, func(s *api.Service, tasks []*api.Task) {
			s.Spec.Task.Identity.OnChange, s.SpecVersion, tasks[0].SpecVersion = api.OnChange_ON_CHANGE_RESTART, 2, 1
			tasks[0].Meta.CreatedNs -= c.age
			tasks[0].IdentityStart = &api.IdentityStart{TtlNs: 72 * hour}
			c.second(s, tasks[1])
		})
		got := w.aboutCache("dana")
		if wantText(t, name, got, c.want...); len(got) != min(1, len(c.want)) {
			t.Errorf("%s: the findings are %q, want %q", name, got, c.want)
		}
	}
}

func TestExposedTasksStayListedUntilAnOperatorVouches(t *testing.T) {
	w := newIdentified(t, func(s *api.Service, _ []*api.Task) { s.Spec.Task.Identity.OnChange = api.OnChange_ON_CHANGE_NONE })
	const listed = "against cache.1, cache.2, which may still trust it: run `wardenctl identity restart cache`"
	w.must("ada", "RotateIdentity", &api.RotateIdentityRequest{Compromised: true})
	wantText(t, "the list during the rotation", w.stolen("vic"), "still in the trust bundle")
	wantError(t, "an early answer", w.answer("dana", &api.AnswerExposure{VouchedBefore: 1}), warden.CodeInUse, "has ended")
	w.finishRotation()
	wantText(t, "the list", w.stolen("vic"), listed, "!still in the trust bundle")

	first := w.exposedBefore()
	for _, who := range []string{"vic", "olga"} {
		wantError(t, "the word of "+who, w.answer(who, &api.AnswerExposure{VouchedBefore: first}), warden.CodeDenied)
	}
	for _, a := range []*api.AnswerExposure{{}, {VouchedBefore: first + 1}, {RestartBefore: first + 1}, {RestartBefore: first, VouchedBefore: first}} {
		wantError(t, fmt.Sprint("the answer ", a), w.answer("ada", a), warden.CodeInvalid)
	}
	wantError(t, "a deployer's word", w.answer("dana", &api.AnswerExposure{VouchedBefore: first}), "")
	wantText(t, "the list after vouching", w.stolen("ada"), "!workload CA")
	records, _, err := searched(t, w.world, &api.SearchAuditRequest{})
	if !slices.ContainsFunc(records, func(r *api.AuditRecord) bool {
		return r.Action == "vouch for service" && r.ActorName == "dana" && r.Objects[0].Name == "cache"
	}) {
		t.Errorf("the audit log lacks dana's word: %v, %v", records, err)
	}

	wantError(t, "a restart", w.answer("dana", &api.AnswerExposure{RestartBefore: first}), "")
	wantText(t, "the list after a restart has taken the word back", w.stolen("ada"), listed)
	wantError(t, "the word again", w.answer("dana", &api.AnswerExposure{VouchedBefore: first}), "")
	w.expose()
	wantText(t, "the list after another theft", w.stolen("ada"), listed)
}

func TestAnAnswerChangesNothingElseAndOutlastsPuts(t *testing.T) {
	w := newIdentified(t, func(s *api.Service, _ []*api.Task) {
		s.UpdateStatus = &api.UpdateStatus{State: api.UpdateState_UPDATE_PAUSED}
		// An update by dana would drop this rollback, because she may not deploy in its zone.
		s.Previous = &api.PreviousSpec{Spec: storetest.Service("cache", "lab").Spec}
	})
	w.expose()
	want := api.Clone(w.store.View().Service(w.cache.Id))
	// VouchedBefore stays 0, because the request for a restart cancels the earlier vouching.
	want.RestartBefore = w.exposedBefore()
	wantError(t, "vouching", w.answer("dana", &api.AnswerExposure{VouchedBefore: w.exposedBefore()}), "")
	wantError(t, "a restart", w.answer("dana", &api.AnswerExposure{RestartBefore: want.RestartBefore}), "")
	if got := w.store.View().Service(w.cache.Id); !proto.Equal(got, want) {
		t.Fatalf("the answers made %v, want %v", got, want)
	}
	forged := api.Clone(want)
	forged.RestartBefore, forged.VouchedBefore = 0, 1<<60
	storetest.Propose(t, w.store, store.Put(forged, want.Meta.Version))
	w.must("ada", "RollBackService", &api.ReferenceRequest{Reference: "cache"})
	if got := w.store.View().Service(w.cache.Id); got.RestartBefore != want.RestartBefore || got.VouchedBefore != want.VouchedBefore {
		t.Errorf("after a put and a rollback, the answers are %d and %d, want %d and 0", got.RestartBefore, got.VouchedBefore, want.RestartBefore)
	}
}

func TestAJobIsListedButNotRestarted(t *testing.T) {
	w := newIdentified(t, func(s *api.Service, _ []*api.Task) { s.Spec.Mode = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB })
	w.expose()
	wantText(t, "the list", w.stolen("dana"), "cache.1", "wait until the job's tasks have ended", "!identity restart")
	wantError(t, "a restart", w.answer("dana", &api.AnswerExposure{RestartBefore: w.exposedBefore()}), warden.CodeInvalid, "jobs")
}
