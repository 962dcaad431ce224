package dashboard

import (
	"context"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/internal/clients/finding"
	"warden/policy"
	"warden/store"
	"warden/store/storetest"
	"warden/test/companytest"
)

func TestNoValueReachesThePage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const value = "CANARY"
		n := worker("a", "default")
		w := newWorld(t, n)
		ctx, admin := t.Context(), w.admin()
		b := w.open(root)
		must(admin.CreateSecret(ctx, &api.CreateSecretRequest{Name: "password", Data: []byte(value)}))
		must(admin.CreateConfig(ctx, &api.CreateSecretRequest{Name: "settings", Data: []byte(value)}))
		must(admin.LogIn(ctx, &api.LogInRequest{Registry: "127.0.0.1:5999", User: "ci", Data: []byte(value)}))
		token := must(admin.CreateToken(ctx, &api.CreateTokenRequest{Role: api.Role_ROLE_WORKER}))
		spec := storetest.Service("web", "default", &api.SecretReference{SecretName: "password", Target: "password"}).Spec
		spec.Task.Env, spec.Task.Command, spec.Labels = []string{"PASSWORD=" + value}, []string{"run", value}, map[string]string{"auth": value}
		spec.Task.Configs = []*api.SecretReference{{SecretName: "settings", Target: "/settings"}}
		id := must(admin.CreateService(ctx, &api.CreateServiceRequest{Spec: spec})).Id
		w.run(id, 1, n)
		for slot, status := range []*api.TaskStatus{{ExitCode: 3}, {Health: api.Health_HEALTH_UNHEALTHY}} {
			task := api.Clone(w.run(id, uint64(slot+2), n))
			task.Status, status.State, status.Error = status, api.TaskState_TASK_FAILED, "it printed "+value
			w.propose(store.Put(task, task.Meta.Version))
		}
		pause := storetest.Advance(w.store.View().Service(id), api.UpdateState_UPDATE_PAUSED)
		pause.GetAdvanceUpdate().Message = "web.2 ended after 1s: it printed " + value
		w.propose(pause)
		b.after(idlePass)
		all := b.wire + text(b.shown.scene.theftOf(n)) + text(b.shown.scene.theftOf(b.shown.scene.nodes[w.self]))
		for _, want := range []string{"password", "settings", "127.0.0.1:5999", token.Id, "exit code 3", "its health check fails", "web.2 ended after 1s: exit code 3"} {
			if !strings.Contains(all, want) {
				t.Errorf("the page lacks %q", want)
			}
		}
		for _, secret := range []string{value, base64.StdEncoding.EncodeToString([]byte(value)), token.Token[len(token.Token)-16:]} {
			if i := strings.Index(all, secret); i >= 0 {
				t.Errorf("the page gets a value: %s", all[max(0, i-200):i+len(secret)])
			}
		}
	})
}

func TestTheftIsWhatRemovalReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := worker("a", "default"), worker("b", "default")
		w := newWorld(t, a, b)
		ctx, admin := t.Context(), w.admin()
		for _, name := range []string{"old", "used", "elsewhere"} {
			must(admin.CreateSecret(ctx, &api.CreateSecretRequest{Name: name, Data: []byte("one")}))
			spec := storetest.Mount(storetest.Service(name, "default", &api.SecretReference{SecretName: name, Target: "key"}), "data-"+name).Spec
			id := must(admin.CreateService(ctx, &api.CreateServiceRequest{Spec: spec})).Id
			if name == "elsewhere" {
				w.run(id, 1, b)
				continue
			}
			w.propose(storetest.Report(w.run(id, 1, a), api.TaskState_TASK_FAILED))
			must(admin.RotateSecret(ctx, &api.RotateSecretRequest{Reference: name, Data: []byte("two")}))
			if name == "used" {
				w.run(id, 2, a)
			}
		}
		s := w.open(root).shown.scene
		stolen := s.theftOf(a)
		var got, want, current []string
		for _, x := range stolen.Secrets {
			for _, version := range x.Versions {
				got = append(got, fmt.Sprint(x.Name, "@", version))
			}
			if x.Current {
				current = append(current, x.Name)
			}
		}
		for _, e := range must(admin.RemoveNode(ctx, &api.RemoveNodeRequest{Reference: a.Id, Compromised: true})).Exposures {
			want = append(want, fmt.Sprint(e.SecretName, "@", e.Version))
		}
		if slices.Sort(want); !slices.Equal(got, want) || len(got) != 3 || text(current) != `["used"]` || text(stolen.Volumes) != `["data-old","data-used"]` || len(stolen.Services) != 1 {
			t.Errorf("theftOf(a) = %s, want the versions %v", text(stolen), want)
		}
		if all := s.theftOf(s.nodes[w.self]); !all.Everything || len(all.Secrets) != 3 || len(all.Reachable) != 3 {
			t.Errorf("theftOf(the manager) = %s, want everything", text(all))
		}
	})
}

// A stolen node is down, so its tasks are orphaned, and their service may have changed since.
func TestTheftOfANodeThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, front := worker("a", "default"), storetest.Network("front", "default")
		web, db := storetest.Attach(storetest.Service("web", "default"), front), storetest.Attach(storetest.Service("db", "default"), front)
		stopped := storetest.Attach(container("stopped"), front)
		stopped.Spec.Run.Stopped = true
		orphan := storetest.Placed(storetest.Task(web, 1), n.Id)
		orphan.DesiredState, orphan.Status.State = api.TaskState_TASK_SHUTDOWN, api.TaskState_TASK_ORPHANED
		orphan.Spec.Configs = []*api.SecretReference{{SecretName: "settings"}}
		web.SpecVersion++
		w := newWorld(t, n, front, web, db, stopped, orphan)
		b := w.open(root)
		if got := b.shown.scene.theftOf(n); len(got.Services)+len(got.Configs)+len(got.Reachable) > 0 {
			t.Errorf("theftOf(a node that has come back) = %s, want no task", text(got))
		}
		w.setDown(n)
		b.after(idlePass)
		got := b.shown.scene.theftOf(n)
		if got, want := fmt.Sprint(got.Services, got.Configs, got.Networks, got.Reachable), fmt.Sprintf("[%s] [settings] [%s] [%s]", web.Id, front.Id, db.Id); got != want {
			t.Errorf("services, configs, networks and reach of a node that is down = %s, want %s", got, want)
		}
	})
}

// The list of exposures shows the secrets of a silent node, although its tasks were orphaned.
func TestASilentNodeKeepsItsSecrets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := worker("a", "default")
		w := newWorld(t, n)
		ctx, admin := t.Context(), w.admin()
		secret := must(admin.CreateSecret(ctx, &api.CreateSecretRequest{Name: "db", Data: []byte("one")})).Id
		spec := storetest.Service("web", "default", &api.SecretReference{SecretName: "db", Target: "key"}).Spec
		task := api.Clone(w.run(must(admin.CreateService(ctx, &api.CreateServiceRequest{Spec: spec})).Id, 1, n))
		task.DesiredState, task.Status.State = api.TaskState_TASK_SHUTDOWN, api.TaskState_TASK_ORPHANED
		w.propose(store.Put(task, task.Meta.Version))
		b := w.open(root)
		check := func(when string, nodes, past int) {
			t.Helper()
			b.after(idlePass)
			if row := b.rows[tableSecrets][secret].(secretRow); len(row.Nodes) != nodes || row.PastNodes != past {
				t.Errorf("%s, the secret's row = %s, want %d nodes and %d past nodes", when, text(row), nodes, past)
			}
		}
		check("while the node reports", 0, 1)
		w.setDown(n)
		check("while the node is down", 1, 0)
		must(admin.RotateSecret(ctx, &api.RotateSecretRequest{Reference: "db", Data: []byte("two")}))
		check("after a rotation", 0, 1)
	})
}

func TestTheRotationOfAMakersLoginLeadsToTheManual(t *testing.T) {
	admin, s := storetest.Secret("admin"), &scene{}
	s.makers = map[string]*api.Service{"url": storetest.Service("job", "default", storetest.Reference(admin))}
	if got := s.rotation(admin).Text; !strings.Contains(got, "renewal.md") {
		t.Errorf("rotation(admin).Text = %q, want a link to the manual", got)
	}
}

// The removal warns of a secret that was removed and created again, so the page does too.
func TestTheftOfAnEarlierSecret(t *testing.T) {
	n, secret := worker("a", "default"), storetest.Secret("key")
	s := &scene{records: records{secrets: map[string]*api.Secret{secret.Id: secret},
		exposures: map[string][]*api.Exposure{n.Id: {{SecretId: "removed", SecretName: "key", Version: 1}}}}}
	if got := s.theftOf(n).Steps; len(got) != 2 || got[1].Command != "wardenctl secret rotate key FILE" {
		t.Errorf("theftOf(a).Steps = %s, want the removal and a rotation", text(got))
	}
}

// New values would be encrypted for the stolen key, so the key must be replaced first.
func TestTheftOfAGuardedNode(t *testing.T) {
	s := &scene{records: records{zones: []*api.Zone{{Name: "pci", Guard: &api.ZoneGuard{Length: 1}}, {Name: "lab"}}}}
	for zone, guarded := range map[string]bool{"pci": true, "lab": false} {
		got := text(s.theftOf(worker("a", zone)))
		if strings.Contains(got, "zone rotate-key") != guarded || strings.Contains(got, "--rotate") == guarded || s.zoneRows()[zone].(zoneRow).Guarded != guarded {
			t.Errorf("zone %s has the row %v and the theft %s, want guarded: %t", zone, s.zoneRows()[zone], got, guarded)
		}
	}
}

func TestTheftOfAManagerSparesGuardedSecrets(t *testing.T) {
	s := &scene{records: records{secrets: map[string]*api.Secret{"1": {Id: "1", Name: "card", Guarded: true}, "2": {Id: "2", Name: "plain"}}}}
	if got := s.theftOf(&api.Node{WasManager: true}).Secrets; len(got) != 1 || got[0].Name != "plain" {
		t.Errorf("theftOf(a manager).Secrets = %s, want only plain", text(got))
	}
}

// Without its zones, the command would store another login, and leave the stolen password in place.
func TestTheStepForALoginNamesItsZones(t *testing.T) {
	const command = "wardenctl registry login --username USER 127.0.0.1:5999"
	for flags, zones := range map[string][]string{"": nil, " --zone pci": {"pci"}, " --zone dev --zone pci": {"dev", "pci"}} {
		login := storetest.Secret("login", zones...)
		login.Login = &api.RegistryLogin{Registry: "127.0.0.1:5999", User: "ci"}
		if got := new(scene).rotation(login).Command; got != command+flags {
			t.Errorf("rotation(a login for the zones %q) = %q, want %q", zones, got, command+flags)
		}
	}
}

func TestTheftOfTheCompanyCA(t *testing.T) {
	s := &scene{now: time.Now(), records: records{cluster: &api.Cluster{}}}
	manager, identified, plain := &api.Node{WasManager: true}, &api.Node{HadIdentity: true}, &api.Node{}
	if got := text(s.theftOf(manager)) + text(s.theftOf(identified)); strings.Contains(got, "ompany") {
		t.Errorf("theftOf without a company CA = %s, want no word of it", got)
	}
	expired := &api.CompanyIssuer{Serial: "0A", NotAfterNs: 1}
	s.cluster.CompanyCa = &api.CompanyCA{Issuers: []*api.CompanyIssuer{expired, storetest.CompanyIssuer("0B", s.now.UnixNano())}}
	for n, wants := range map[*api.Node][]string{
		manager:    {"identity company csr", "identity company revoked 0B", "Example Issuing CA", "!0A"},
		identified: {"Company certificates of its tasks stay valid", "!0B"},
		plain:      {"!ompany"},
	} {
		for _, want := range wants {
			got := text(s.theftOf(n))
			if part, lacks := strings.CutPrefix(want, "!"); strings.Contains(got, part) == lacks {
				t.Errorf("theftOf(%v) = %s, want %q", n, got, want)
			}
		}
	}
}

func TestTheftOfIdentitiesAndGeneratedSecrets(t *testing.T) {
	n, secret := worker("a", "default"), storetest.Secret("key")
	secret.Recipe = &api.SecretRecipe{}
	s := &scene{records: records{secrets: map[string]*api.Secret{secret.Id: secret}}}
	if got, want := s.rotation(secret).Command, "wardenctl secret rotate key --generate"; got != want {
		t.Errorf("rotation(a generated secret) = %q, want %q", got, want)
	}
	for _, n.HadIdentity = range []bool{false, true} {
		if got := s.theftOf(n).Summary; strings.Contains(got, "SVIDs") != n.HadIdentity {
			t.Errorf("theftOf(a node with HadIdentity %v) = %q, want SVIDs mentioned exactly if the node had an identity", n.HadIdentity, got)
		}
	}
}

func TestExpiriesOfCompanyCAs(t *testing.T) {
	s := &scene{now: time.Now(), records: records{cluster: storetest.Cluster("cluster")}}
	above := companytest.New(t, s.now, func(_, issuing *x509.Certificate) { issuing.NotAfter = s.now.AddDate(0, 0, 7) }).Issuing
	signing, next := storetest.CompanyIssuer("0A", s.now.UnixNano()), storetest.CompanyIssuer("0B", s.now.Add(time.Hour).UnixNano())
	next.Chain, next.ChainNotAfterNs = append(next.Chain, above.Raw), above.NotAfter.UnixNano()
	s.cluster.CompanyCa = &api.CompanyCA{Issuers: []*api.CompanyIssuer{signing, next}}
	rows := s.expiryRows()
	if row, _ := rows["company CA 0A"].(expiryRow); row.Expires != millis(signing.ChainNotAfterNs) || row.Warn != 0 {
		t.Errorf("the row of the CA that has a successor = %s, want its expiry and no warning", text(row))
	}
	warn := above.NotAfter.Add(-above.NotAfter.Sub(above.NotBefore) / 4)
	if row, _ := rows["company CA 0B"].(expiryRow); row.Expires != above.NotAfter.UnixMilli() || row.Warn != warn.UnixMilli() {
		t.Errorf("the row of the newest CA = %s, want the end of its chain, and a warning from %s", text(row), warn)
	}
}

func TestExpiriesOfIdentities(t *testing.T) {
	s := &scene{now: time.Now(), records: records{cluster: storetest.WithWorkloadCA(t, storetest.Cluster("cluster"))}}
	s.cluster.WorkloadCa.Externals = []*api.ExternalIdentity{
		{Name: "billing", NotAfterNs: s.now.Add(time.Hour).UnixNano()}, {Name: "expired", NotAfterNs: s.now.Add(-time.Hour).UnixNano()}}
	rows := s.expiryRows()
	if rows["workload CA "] == nil || rows["outside host billing"] == nil || rows["outside host expired"] != nil {
		t.Errorf("expiryRows() = %s, want the workload CA, and billing as the only outside host", text(rows))
	}
}

func container(name string) *api.Service {
	sv := storetest.Service(name, "default")
	sv.Spec.Run, sv.Spec.Task.Restart, sv.Spec.Task.Force = &api.Run{}, api.RestartCondition_RESTART_NONE, 1
	return sv
}

// The leader marks a container as stopped only some time after its end, and never with --rm.
func TestAContainerMayEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, sv := worker("a", "default"), container("job")
		sv.UpdateStatus = &api.UpdateStatus{State: api.UpdateState_UPDATE_UPDATING, StartedNs: 1}
		task := storetest.Placed(storetest.Task(sv, 1), n.Id)
		task.Status = &api.TaskStatus{State: api.TaskState_TASK_FAILED, ExitCode: 3}
		b := newWorld(t, n, sv, task, storetest.Service("missing", "default")).open(root)
		if row := b.service(sv.Id); row.Mode != "container" || row.Wanted != 0 || row.Waits != nil || row.Update != nil || len(b.rows[tableTasks]) > 0 || b.rows[tableFindings]["service "+sv.Id] != nil {
			t.Errorf("a container that has ended = %s with the tasks %s, want no problem", text(row), text(b.rows[tableTasks]))
		}
		if got := b.shown.scene.theftOf(n).Services; len(got) != 1 {
			t.Errorf("the services of its node = %v, want the container, whose output is still there", got)
		}
	})
}

// No host name hides the alarm about a node's key, or passes it to another node.
func TestAlarmOfANode(t *testing.T) {
	victim := worker("victim", "default")
	for _, name := range []string{"plain", clusterhealth.AboutUpdates + "web", clusterhealth.AboutNode(victim) + ": x", "a (b)"} {
		synctest.Test(t, func(t *testing.T) {
			n := worker("a", "default")
			n.Hostname = name
			w := newWorld(t, n, victim)
			alarm := &api.Finding{Code: finding.NodeKeyCopied.Code, Text: "two hosts have its key", Advice: clusterhealth.RemoveStolen(n.Id)}
			w.states = map[string]*api.NodeState{n.Id: {NodeId: n.Id, Liveness: api.Liveness_LIVENESS_READY, WaitsAt: "192.0.2.66",
				Message: finding.Line(alarm), Causes: finding.List{alarm}}}
			var got []findingRow
			for _, row := range w.open(root).rows[tableFindings] {
				if f := row.(findingRow); strings.Contains(f.Text, "two hosts") {
					got = append(got, f)
				}
			}
			if len(got) != 1 || got[0].Node != n.Id || len(got[0].Steps) != 1 || got[0].Steps[0].Command != "wardenctl --context prod node rm --compromised --rotate "+n.Id {
				t.Errorf("the alarm of the node %q = %s, want its removal as the only step", name, text(got))
			}
		})
	}
}

// A service's row shows its network mode, its networks and whether it has egress. The networks of
// an outdated task count too, also for what a thief of its node reaches.
func TestReach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		front, vault := storetest.Network("front", "default"), storetest.Network("vault", "default")
		vault.Internal = true
		service := func(name string) *api.Service { return storetest.Service(name, "default") }
		web, both, db, alone := storetest.Attach(service("web"), front), storetest.Attach(service("both"), front, vault), storetest.Attach(service("db"), vault), storetest.Attach(service("alone"))
		host, none, moved := service("host"), service("none"), storetest.Attach(service("moved"), front)
		none.Spec.Task.Network = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_NONE}
		n := worker("a", "default")
		old := storetest.Placed(storetest.Task(moved, 1), n.Id)
		storetest.Attach(moved, vault).SpecVersion++
		b := newWorld(t, front, vault, web, both, db, alone, host, none, moved, n, old).open(root)
		for sv, want := range map[*api.Service]string{web: "own 1 true", both: "own 2 true", db: "own 1 false", alone: "own 0 true", host: "host 0 true", none: "none 0 false", moved: "own 2 true"} {
			row := b.service(sv.Id)
			if got := fmt.Sprint(row.Net, " ", len(row.Networks), row.Egress); got != want {
				t.Errorf("network, networks and egress of %s = %s, want %s", row.Name, got, want)
			}
		}
		got, want := b.shown.scene.theftOf(n).Reachable, []string{web.Id, both.Id}
		if slices.Sort(want); !slices.Equal(got, want) {
			t.Errorf("a thief of the node with the old task reaches %v, want web and both: %v", got, want)
		}
	})
}

func TestReachNamesIPv6(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		edge, vault := storetest.Zone("edge"), storetest.Network("vault", "edge")
		edge.TaskPolicy, vault.Internal = &api.TaskPolicy{Ipv6Allowed: true}, true
		web, db := storetest.Attach(storetest.Service("web", "edge")), storetest.Attach(storetest.Service("db", "edge"), vault)
		other := storetest.Attach(storetest.Service("other", "default"))
		b := newWorld(t, edge, vault, web, db, other).open(root)
		for sv, want := range map[*api.Service]bool{web: true, db: false, other: false} {
			if row := b.service(sv.Id); strings.Contains(fmt.Sprint(row.Reach), "IPv6") != want {
				t.Errorf("the reach of %s = %q, want IPv6: %t", row.Name, row.Reach, want)
			}
		}
	})
}

// A paused update leads to the logs, and to a rollback only if that would end the pause.
func TestStepsOfAPausedUpdate(t *testing.T) {
	for want, status := range map[string]*api.UpdateStatus{
		"ps logs rollback update": {State: api.UpdateState_UPDATE_PAUSED},
		"ps logs rebalance":       {State: api.UpdateState_UPDATE_PAUSED, Rebalances: true},
	} {
		sv := storetest.Service("web", "default")
		sv.UpdateStatus, sv.Previous = status, &api.PreviousSpec{Spec: sv.Spec}
		synctest.Test(t, func(t *testing.T) {
			s, f := newWorld(t).open(root).shown.scene, findings{}
			s.services = map[string]*api.Service{sv.Id: sv}
			s.findUpdates(f, []string{sv.Id}, map[string]serviceRow{sv.Id: {Name: "web", Update: &updateRow{Paused: true}}})
			var got []string
			for _, st := range f["update "+sv.Id].(findingRow).Steps {
				_, command, _ := strings.Cut(st.Command, " service ")
				got = append(got, strings.Fields(command)[0])
			}
			if strings.Join(got, " ") != want {
				t.Errorf("the steps for %v are %q, want %s", status, got, want)
			}
		})
	}
}

// Each fault appears as a ranked finding with the commands that help, and a viewer is told which
// role a step needs. With autolock, a silent manager is "locked or down".
func TestFindings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, m := worker("w1", "default"), storetest.Manager("m2m2m2m2m2m2m2m2m2m2m2m2m")
		m.Hostname, m.Address, m.WasManager = "m2", "[2001:db8::2]:2377", true
		n.LeafNotBeforeNs, n.LeafNotAfterNs = time.Now().Add(-48*time.Hour).UnixNano(), time.Now().Add(-time.Hour).UnixNano()
		unplaced, crashing := storetest.Service("big", "pci"), storetest.Service("crash", "default")
		waiting, failed, next := storetest.Task(unplaced, 1), storetest.Task(crashing, 1), storetest.Task(crashing, 1)
		waiting.Status.Message, waiting.Status.ReasonClass = "no node in the zone", "zone"
		failed.DesiredState, failed.Status = api.TaskState_TASK_SHUTDOWN, &api.TaskStatus{State: api.TaskState_TASK_FAILED, ExitCode: 2}
		next.Meta, next.Status.Message = &api.Meta{Version: 1, CreatedNs: time.Now().UnixNano() + 1}, "waiting 4s"
		viewer, asViewer := operator("vera", policy.Viewer, "default")
		w := newWorld(t, n, m, unplaced, crashing, waiting, failed, next, viewer)
		w.setDown(n)
		w.setDown(m)
		b := w.open(root)
		show := func(b *tab) string {
			var lines []string
			for _, row := range b.rows[tableFindings] {
				if f := row.(findingRow); f.Level == "unwell" {
					for _, st := range f.Steps {
						f.Text += " | " + strings.TrimPrefix(st.Command, "wardenctl ")
					}
					lines = append(lines, fmt.Sprint(f.Order, " ", f.Text))
				}
			}
			slices.Sort(lines)
			return strings.Join(lines, "\n")
		}
		want := "1 manager m2 is unreachable: 1 of 2 managers reachable, 2 are needed for a majority | --host 'ssh://[2001:db8::2]' status | --context prod node rm --force " + m.Id + `
2 w1: certificate expired at 1999-12-31T23:00:00Z; the node renews it when it comes back | --host ssh://192.0.2.7 status
3 worker w1 is down | --host ssh://192.0.2.7 status | --context prod node rm ` + n.Id + `
5 service big runs 0 of 1 tasks: no node in the zone | --context prod service explain big | 
5 service crash runs 0 of 1 tasks: waiting 4s; the task before failed: exit code 2 | --context prod service ps crash | --context prod service logs --tail 50 crash`
		if got := show(b); got != want {
			t.Errorf("the findings are\n%s\nwant\n%s", got, want)
		}
		if got := text(w.open(asViewer).rows[tableFindings]); !strings.Contains(got, "remove it (needs the role drainer)") ||
			!strings.Contains(got, "remove it (needs the role admin)") {
			t.Errorf("the findings of a viewer do not name the roles: %s", got)
		}
		must(w.admin().UpdateCluster(t.Context(), &api.UpdateClusterRequest{Autolock: new(true), UnlockRecipient: storetest.Hash()}))
		b.after(idlePass)
		if got := show(b); b.rows[tableNodes][m.Id].(nodeRow).Lock != lockSilent || !strings.Contains(got, "m2 is locked or down") || !strings.Contains(got, "2]' swarm unlock") {
			t.Errorf("with autolock, the findings are\n%s", got)
		}
	})
}

func TestAReplacedManagerGetsNoAdviceToUnlock(t *testing.T) {
	m := storetest.Manager("m2m2m2m2m2m2m2m2m2m2m2m2m")
	m.WasManager = true
	synctest.Test(t, func(t *testing.T) {
		s, f := newWorld(t).open(root).shown.scene, findings{}
		s.status = &api.StatusReply{Findings: finding.List{finding.ManagerReplaced.New(m, "new", "address", "")}}
		if s.findManagers(f, []*api.Node{m}); len(f) > 0 {
			t.Errorf("findManagers(a replaced manager) = %v, want no row beside that of the status", f)
		}
	})
}

func TestCommandsHaveOnlyPlainWords(t *testing.T) {
	s := &scene{}
	for _, word := range []string{"", "-f", "a b", "a;b", "$(id)", "`id`", "a'b", "a\nb", "a\n", "a%s", "a*", "~a", "a\u202e"} {
		if st := s.step("text", "service ps %s", word); st.Command != "" {
			t.Errorf("step(%q) = %q, want no command", word, st.Command)
		}
		if st := atHost(&api.Node{Address: word + ":2377", Hostname: "fine"}, "text", "status"); st.Command != "" {
			t.Errorf("atHost(%q) = %q, want no command", word, st.Command)
		}
	}
	const other = "0123456789abcdefghijklmno"
	if got := reference(other, "id"); got != "id" {
		t.Errorf("reference(a name like an ID) = %q, want the ID", got)
	}
}

// The manager is outside the viewer's zones, and each round asks for its record.
func TestAnOpenPageLeavesNoAuditRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := worker("a", "pci")
		viewer, asViewer := operator("vera", policy.Viewer, "pci")
		w := newWorld(t, n, viewer)
		b := w.open(asViewer)
		b.after(idlePass)
		// The page asks once more for the exposures of a node that has left the viewer's zones.
		r := &reader{control: api.NewControlClient(b.line)}
		_, err := list(t.Context(), r, api.Kind_KIND_EXPOSURE, (*api.Object).GetExposure, w.store.View().Node(w.self).Hostname)
		if warden.CodeOf(api.FromError(err)) != warden.CodeNotFound {
			t.Fatalf("the exposures of a hidden node = %v, want [not-found]", err)
		}
		before := w.store.View().Index()
		stopped, stop := context.WithCancel(t.Context())
		stop()
		if w.server.SendNotes(stopped); w.store.View().Index() != before {
			t.Error("the dashboard has caused a note for the audit log")
		}
	})
}

func TestALostManagersStepsBeginWithADryRunIfFoldersWouldStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := storetest.Manager(warden.NewID())
		ci, _ := operator("ci", policy.Viewer, "default")
		ci.Keys[0].Static = true
		w := newWorld(t, m, ci)
		w.setDown(m)
		b := w.open(root)
		step := "node rm --dry-run " + m.Id
		if got := text(b.rows[tableFindings]); strings.Contains(got, step) {
			t.Errorf("without an API CA, the findings are %s, want no dry run", got)
		}
		c := api.Clone(w.store.View().Cluster())
		c.ApiCaCert, c.SealedApiCaKey = []byte("certificate"), []byte("key")
		w.propose(store.Put(c, c.Meta.Version))
		b.after(idlePass)
		if _, rest, _ := strings.Cut(text(b.rows[tableFindings]), step); !strings.Contains(rest, "node rm --force "+m.Id) {
			t.Errorf("the findings are %s, want %q before the removal", text(b.rows[tableFindings]), step)
		}
	})
}

func TestAForgottenZoneIsNamedToThoseWhoSeeTheWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		web := storetest.Service("web", "default")
		waiting := storetest.Task(web, 1)
		waiting.Status.ReasonClass = "inactive"
		viewer, asViewer := operator("vera", policy.Viewer, "default")
		w := newWorld(t, worker("w1", "pci"), web, waiting, viewer)
		for actor, want := range map[*api.Actor]bool{root: true, asViewer: false} {
			got := text(w.open(actor).rows[tableFindings]["service "+web.Id])
			if strings.Contains(got, "all workers are in zone pci") != want || !strings.Contains(got, "join-token") {
				t.Errorf("the finding for %v = %s, want the way to add a worker, and zone pci: %t", actor, got, want)
			}
		}
	})
}
