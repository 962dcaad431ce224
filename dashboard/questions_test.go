package dashboard

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/policy"
	"warden/store"
	"warden/store/storetest"
)

// RelayLogs simulates nodes whose tasks have printed the numbers 1 to 150.
func (w *world) RelayLogs(_ context.Context, node string, r *api.LogsRequest, send func(*api.LogChunk) error) error {
	if w.NodeStates([]string{node})[0].GetLiveness() == api.Liveness_LIVENESS_DOWN {
		return warden.Errorf(warden.CodeUnavailable, "", "no session")
	}
	for n := 151 - r.Tail; n <= 150; n++ {
		if err := send(&api.LogChunk{TaskId: r.TaskId, TimeNs: n, Data: fmt.Append(nil, n)}); err != nil {
			return err
		}
	}
	return nil
}

// ask makes a request of the tab's page, such as "GET /api/history?service=ID".
func (b *tab) ask(request string, body any) (status int) {
	s := New(Config{Control: api.NewControlClient(b.line)})
	s.board = b.board
	method, path, _ := strings.Cut(request, " ")
	r, w := httptest.NewRequest(method, "http://localhost"+path, nil), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+s.keys.exchange(s.keys.mint(time.Now()), "", time.Now()))
	s.handler().ServeHTTP(w, r)
	json.NewDecoder(w.Body).Decode(body)
	return w.Code
}

func TestLogWithinTheRole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := worker("a", "default"), worker("b", "default")
		web, vault := storetest.Service("web", "default"), storetest.Service("vault", "pci")
		vera, viewer := operator("vera", policy.Viewer, "default")
		dora, deployer := operator("dora", policy.Deployer, "default")
		w := newWorld(t, a, b, web, vault, vera, dora)
		w.run(web.Id, 1, a)
		w.run(web.Id, 2, a)
		w.run(web.Id, 3, b)
		w.setDown(b)
		for _, c := range []struct {
			actor         *api.Actor
			service       string
			status, calls int
		}{
			{viewer, web.Id, http.StatusForbidden, 0},
			{deployer, vault.Id, http.StatusNotFound, 0},
			{deployer, web.Id, http.StatusOK, 1},
		} {
			page := w.open(c.actor)
			if page.after(idlePass); page.service(web.Id).LogHidden != (c.actor == viewer) {
				t.Errorf("%s gets the row %+v", c.actor.Name, page.service(web.Id))
			}
			var end logEnd
			before := w.store.View().Index()
			status := page.ask("POST /api/log?service="+c.service, &end)
			page.after(time.Minute)
			calls, recorded := page.count()[api.Control_Logs_FullMethodName], w.store.View().Index() > before
			if status != c.status || calls != c.calls || recorded != (c.calls > 0) {
				t.Errorf("%s: status %d after %d calls, recorded: %t; want %d after %d",
					c.actor.Name, status, calls, recorded, c.status, c.calls)
			}
			if status == http.StatusOK && (len(end.Lines) != linesShown || end.Lines[0].Text != "101" || end.Lines[0].Task[:4] != "web." ||
				len(end.Notices) != 1 || !strings.Contains(end.Notices[0], "node b has been unreachable")) {
				t.Errorf("the end of the log = %+v", end)
			}
		}
	})
}

// TestCrashLoop: a task that waits out its restart delay is not shown as waiting for a node. The
// history lists the failed tasks, but not their output.
func TestCrashLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, web := worker("a", "default"), storetest.Service("web", "default")
		w := newWorld(t, a, web)
		for slot := range uint64(endedShown + 1) {
			time.Sleep(time.Second)
			report := storetest.Report(w.run(web.Id, slot+4, a), api.TaskState_TASK_FAILED)
			status := report.GetReportTask().GetStatus()
			status.ExitCode, status.Error = 3, "hunter2"
			w.propose(report)
		}
		want := map[string]string{}
		for i, state := range []string{"restarting", "resting", "pending"} {
			task := storetest.Task(web, uint64(i+1))
			task.StartAfterNs, task.Status, want[task.Id] = 1, &api.TaskStatus{State: api.TaskState_TASK_PENDING}, state
			if state != "resting" {
				task.Restarts = 2
			}
			if state == "pending" {
				task.Status.ReasonClass = "other"
			}
			w.propose(store.Put(task, 0))
		}
		page := w.open(root)
		for id, state := range want {
			if got := page.rows[tableTasks][id].(taskRow).State; got != state {
				t.Errorf("the state of a task = %q, want %q", got, state)
			}
		}
		var h history
		page.ask("GET /api/history?service="+web.Id, &h)
		if len(h.Tasks) != endedShown || h.More != 1 || h.Tasks[0].Slot != endedShown+4 || h.Tasks[0].Why != "exit code 3" {
			t.Errorf("the history = %+v", h)
		}
	})
}

func TestVolumesFollowTheirUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, db := worker("a", "default"), storetest.Mount(storetest.Service("db", "default"), "data")
		w := newWorld(t, a)
		ctx, admin, page := t.Context(), w.admin(), w.open(root)
		want := func(state string, services ...string) {
			t.Helper()
			page.after(idlePass)
			row, _ := page.rows[tableVolumes][store.VolumeID(a.Id, "data")].(volumeRow)
			if row.State != state || row.Node != a.Id || !slices.Equal(row.Services, services) {
				t.Errorf("the volume = %+v, want %s by %q", row, state, services)
			}
		}
		id := must(admin.CreateService(ctx, &api.CreateServiceRequest{Spec: db.Spec})).Id
		task := w.run(id, 1, a)
		want("used", id)
		must(admin.RemoveService(ctx, &api.ReferenceRequest{Reference: id}))
		want("used")
		w.propose(storetest.Report(w.store.View().Task(task.Id), api.TaskState_TASK_SHUTDOWN))
		want("unused")
	})
}
