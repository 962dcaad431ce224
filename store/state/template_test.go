package state_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
	"warden/taskspec"
)

// A task with placeholders needs a node that supports them, and takes the host name from the node's
// record. A secret's template driver must be known, never changes, and must match its references.
func TestRulesOfPlaceholders(t *testing.T) {
	w := newWorld(t)
	wrong := func(code warden.Code, part string, o ...*api.Operation) {
		t.Helper()
		if r := w.apply(o...); r.Code != string(code) || !strings.Contains(r.Text, part) {
			t.Errorf("apply = %s [%s], want %s and %q", r.Text, r.Code, code, part)
		}
	}
	describe := func(hostname string, version uint32) {
		d := &api.NodeDescription{Hostname: hostname, ApplyVersion: version}
		w.ok(&api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: w.worker.Id, Description: d}}})
	}
	db := storetest.Mount(storetest.Service("db", "default"), "{{.Node.Hostname}}")
	db.Spec.Task.Templates = true
	w.ok(store.Put(db, 0))
	task := storetest.Placed(storetest.Task(db, 1), w.worker.Id)
	task.Node = &api.TaskNode{Hostname: "forged"}
	describe("one", warden.ProgramsVersion-1)
	wrong(warden.CodeNoFit, "cannot replace placeholders", store.Put(task, 0))
	describe("one", warden.ProgramsVersion)
	w.ok(store.Put(task, 0))

	// The task keeps its volume when the node takes another name, and an invalid name makes no
	// record.
	describe("../two", warden.ProgramsVersion)
	w.ok(put(w.s.View().Task(task.Id), func(t *api.Task) { t.Node = nil }))
	w.ok(store.Put(storetest.Placed(storetest.Task(db, 2), w.worker.Id), 0))
	if v := w.s.View(); len(v.Volumes()) != 1 || len(v.TasksByVolume(store.VolumeID(w.worker.Id, "one"))) != 1 {
		t.Errorf("the volumes are %v, want only the volume one, with its task", v.Volumes())
	}

	secret := storetest.Secret("conf")
	secret.TemplateDriver = "jinja"
	wrong(warden.CodeInvalid, "no template driver", store.Put(secret, 0), store.Put(storetest.SecretVersion(secret, 1), 0))
	secret.TemplateDriver = taskspec.TemplateDriver
	w.ok(store.Put(secret, 0), store.Put(storetest.SecretVersion(secret, 1), 0))
	wrong(warden.CodeInvalid, "never changes", put(w.s.View().Secret(secret.Id), func(s *api.Secret) { s.TemplateDriver = "" }))
	wrong(warden.CodeInvalid, "does not match", store.Put(storetest.Service("web", "default", storetest.Reference(secret)), 0))
}

// An older manager passes on the fields that it does not know. They must not change the verdict or
// the result of a newer replica.
func TestOlderRulesIgnoreNewFields(t *testing.T) {
	const older = warden.ProgramsVersion - 1
	for version, want := range map[uint32]warden.Code{older: "", warden.ProgramsVersion: warden.CodeWrongZone} {
		w := newWorldOf(t, version)
		w.ok(store.Put(storetest.Service("db", "pci"), 0))
		w.ok(put(w.s.View().Zone("pci"), func(z *api.Zone) { z.TaskPolicy = &api.TaskPolicy{Images: []string{"docker.io/*"}} }))
		for field, set := range map[string]func(*api.TaskSpec){
			"edition":   func(s *api.TaskSpec) { s.Edition = warden.EditionsVersion },
			"templates": func(s *api.TaskSpec) { s.Templates = true },
			"logs":      func(s *api.TaskSpec) { s.Logs = &api.LogLimits{Files: 3} },
		} {
			// The zone refuses the change if it needs new tasks.
			if r := w.apply(put(w.s.View().ServiceByName("db"), func(s *api.Service) { set(s.Spec.Task) })); r.Code != string(want) {
				t.Errorf("version %d: setting %s = %q [%s], want [%s]", version, field, r.Text, r.Code, want)
			}
		}
	}

	w := newWorldOf(t, older)
	db := storetest.Mount(storetest.Service("db", "default"), "{{.Task.Slot}}")
	db.Spec.Task.Templates = true
	w.ok(store.Put(db, 0), store.Put(storetest.Placed(storetest.Task(db, 1), w.worker.Id), 0))
	if got := w.s.View().Volumes(); len(got) != 1 || got[0].Name != "1" {
		t.Errorf("the volumes are %v, want the volume 1", got)
	}
}
