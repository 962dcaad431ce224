package dashboard

import (
	"fmt"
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

// After each change, a page that has applied all updates equals a newly loaded page.
func TestUpdatesAddUpToThePicture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := worker("a", "default"), worker("b", "default")
		viewer, asViewer := operator("vera", policy.Viewer, "default")
		w := newWorld(t, a, b, viewer)
		ctx, admin := t.Context(), w.admin()
		tabs := map[*api.Actor]*tab{root: w.open(root), asViewer: w.open(asViewer)}
		check := func(what string) {
			t.Helper()
			for actor, old := range tabs {
				before := text(old.rows)
				old.after(2 * idlePass)
				fresh := w.open(actor)
				fresh.leave()
				if actor == root && text(old.rows) == before {
					t.Errorf("%s changed no row", what)
				}
				for table, want := range fresh.rows {
					if got := old.rows[table]; len(got)+len(want) > 0 && text(got) != text(want) {
						t.Fatalf("after %s, table %s of %s =\n%s\nwant\n%s", what, table, actor.Name, text(got), text(want))
					}
				}
			}
		}
		secret := must(admin.CreateSecret(ctx, &api.CreateSecretRequest{Name: "key", Data: []byte("one")})).Id
		check("a new secret")
		spec := storetest.Service("web.v1", "default", &api.SecretReference{SecretName: "key", Target: "key"}).Spec
		id := must(admin.CreateService(ctx, &api.CreateServiceRequest{Spec: spec})).Id
		check("a new service")
		first := w.run(id, 1, a)
		check("a new task")
		must(admin.RotateSecret(ctx, &api.RotateSecretRequest{Reference: "key", Data: []byte("two")}))
		check("a rotation")
		if row := tabs[root].rows[tableTasks][first.Id].(taskRow); !row.Outdated {
			t.Errorf("after a rotation, the task = %+v, want it outdated", row)
		}
		sv := api.Clone(w.store.View().Service(id))
		sv.Spec.Task.Secrets = nil
		must(admin.UpdateService(ctx, &api.UpdateServiceRequest{Reference: id, Version: sv.Meta.Version, Spec: sv.Spec}))
		w.run(id, 2, b)
		check("an update")
		if row := tabs[root].rows[tableSecrets][secret].(secretRow); text(row.Nodes) != text([]string{a.Id}) || row.Version != 2 {
			t.Errorf("while an old task has it, the secret = %+v, want version 2 and only node a", row)
		}
		w.propose(storetest.Report(first, api.TaskState_TASK_FAILED))
		check("a failure")
		if row := tabs[root].rows[tableSecrets][secret].(secretRow); len(row.Nodes) != 0 || row.PastNodes != 1 {
			t.Errorf("after the task has ended, the secret = %+v, want one past node", row)
		}
		var many []*api.Operation
		for slot := range uint64(idsMax + 1) {
			many = append(many, store.Put(storetest.Task(w.store.View().Service(id), slot+3), 0))
		}
		w.propose(many...)
		check("many tasks")
		w.setDown(b)
		check("a node going down")
		must(admin.CreateOperator(ctx, &api.CreateOperatorRequest{Name: "new", Grants: viewer.Grants}))
		must(admin.RemoveNode(ctx, &api.RemoveNodeRequest{Reference: b.Id}))
		check("a removed node")
		must(admin.RemoveService(ctx, &api.ReferenceRequest{Reference: id}))
		check("a removed service")
	})
}

func TestLoadOnTheManager(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, sv := worker("a", "default"), storetest.Service("web", "default")
		w := newWorld(t, n, sv)
		var tasks []*api.Task
		for slot := range uint64(40) {
			tasks = append(tasks, w.run(sv.Id, slot+1, n))
		}
		b := w.open(root)
		b.count()
		u, calls := b.after(time.Minute), b.count()
		if len(u.Set)+len(u.Remove) > 0 || len(calls) != 2 || calls[api.Control_Status_FullMethodName] != 12 {
			t.Errorf("an idle minute sent %s and made the calls %v, want no row and 12 rounds of two calls", text(u), calls)
		}
		w.propose(storetest.Report(tasks[0], api.TaskState_TASK_FAILED))
		if u := b.after(restMin); len(u.Set[tableTasks]) != 1 || len(u.Set[tableNodes]) != 0 {
			t.Errorf("the failure of one task sent %s, want one task and no node", text(u))
		}
		b.count()
		for _, task := range tasks[1:] {
			w.propose(storetest.Report(task, api.TaskState_TASK_FAILED))
			time.Sleep(restMin / 20)
		}
		if b.after(restMin); b.count()[api.Control_Status_FullMethodName] > 4 || b.service(sv.Id).Running != 0 {
			t.Errorf("39 events took more than 4 rounds, or were missed: %+v", b.service(sv.Id))
		}
		b.leave()
		b.after(linger + 2*idlePass)
		b.count()
		if b.after(5 * time.Minute); len(b.count()) > 0 {
			t.Error("the manager gets calls while no page is open")
		}
		b.board.watch()
		if b.after(0); b.link.State != linkLive {
			t.Errorf("for a new page, the link = %+v, want it live", b.link)
		}
	})
}

func TestThePageLearnsOfTrouble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, actor := operator("ada", policy.Admin)
		w := newWorld(t, worker("a", "default"), worker("b", "pci"), o)
		b := w.open(actor)
		want := func(what string, d time.Duration, state string, nodes int) {
			t.Helper()
			if b.after(d); b.link.State != state || len(b.rows[tableNodes]) != nodes {
				t.Fatalf("%s: the link = %+v with %d nodes, want %s with %d", what, b.link, len(b.rows[tableNodes]), state, nodes)
			}
		}
		want("at first", 0, linkLive, 3)
		b.set(warden.Errorf(warden.CodeUnavailable, "", "gone"), false)
		want("without the manager", time.Second, linkStale, 3)
		b.set(warden.Errorf(warden.CodeLocked, "", "locked"), false)
		want("with a locked manager", retryMax, linkStale, 3)
		if row := b.rows[tableNodes][w.self].(nodeRow); row.Lock != lockLocked || !strings.Contains(text(b.rows[tableFindings]), "wardenctl --context prod swarm unlock") {
			t.Errorf("the locked manager = %+v with the findings %s", row, text(b.rows[tableFindings]))
		}
		b.set(nil, false)
		want("with the manager back", retryMax, linkLive, 3)
		b.set(nil, true)
		want("with a manager that hangs", idlePass+overdue, linkStale, 3)
		b.set(nil, false)
		want("after the call has timed out", callMax, linkLive, 3)

		must(w.admin().UpdateOperator(t.Context(), &api.UpdateOperatorRequest{Reference: "ada", Grants: []*api.Grant{{Role: policy.Viewer, Zones: []string{"pci"}}}}))
		want("with fewer rights", 2*idlePass, linkLive, 1)
		if len(b.rows[tableAudit]) > 0 {
			t.Error("a viewer keeps the audit records")
		}
		must(w.admin().RemoveOperator(t.Context(), &api.ReferenceRequest{Reference: "ada"}))
		want("after the removal", 2*idlePass, linkDenied, 0)
		b.count()
		if b.after(10 * time.Minute); b.count()[api.Control_WhoAmI_FullMethodName] > 3 {
			t.Error("a removed operator tries more than 3 times in 10 minutes")
		}
		b.board.watch()
		if b.after(0); b.count()[api.Control_WhoAmI_FullMethodName] != 1 {
			t.Error("a reload does not try again")
		}
	})
}

// Each role gets its own part, and leaves no record in the audit log.
func TestRoles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		token := storetest.Token(api.Role_ROLE_WORKER)
		records := []store.Record{worker("a", "default"), worker("hidden-node", "pci"), storetest.Service("hidden-service", "pci"), token}
		actors := map[string]*api.Actor{}
		for _, role := range policy.Roles() {
			o, actor := operator(role.Name, role.Name)
			if role.Zoned {
				o.Grants[0].Zones = []string{"default"}
			}
			records, actors[role.Name] = append(records, o), actor
		}
		w := newWorld(t, records...)
		go w.server.SendNotes(t.Context())
		must(w.admin().CreateSecret(t.Context(), &api.CreateSecretRequest{Name: "hidden-secret", Zones: []string{"pci"}, Data: []byte("x")}))
		size := new(w.store.View().AuditTree()).Size()
		for role, want := range map[string]string{
			policy.Viewer:     "hidden false, token false, keys 1, audit false, limits 5",
			policy.Observer:   "hidden false, token false, keys 1, audit false, limits 5",
			policy.Drainer:    "hidden false, token false, keys 1, audit false, limits 5",
			policy.Deployer:   "hidden false, token false, keys 1, audit false, limits 5",
			policy.Maintainer: "hidden false, token true, keys 1, audit false, limits 5",
			policy.Auditor:    "hidden true, token true, keys 8, audit true, limits 0",
			policy.Admin:      "hidden true, token true, keys 8, audit true, limits 0",
		} {
			b := w.open(actors[role])
			b.after(3 * idlePass)
			got := fmt.Sprintf("hidden %t, token %t, keys %d, audit %t, limits %d", strings.Contains(b.wire, "hidden-"), strings.Contains(b.wire, token.Id),
				strings.Count(text(b.rows[tableExpiries]), `"operator key"`), len(b.rows[tableAudit]) > 0, len(b.rows[tableCluster][tableCluster].(clusterRow).Limits))
			if got != want || b.link.State != linkLive {
				t.Errorf("the page of a %s has: %s, link %+v; want: %s", role, got, b.link, want)
			}
		}
		if now := new(w.store.View().AuditTree()).Size(); now != size {
			t.Errorf("open pages have added %d audit records", now-size)
		}
	})
}
