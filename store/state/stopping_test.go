package state_test

import (
	"slices"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/state"
	"warden/store/storetest"
)

// TestRemovalWhileTasksStop removes a secret, a config and a network before the orchestrator has
// noticed that their service is gone.
func TestRemovalWhileTasksStop(t *testing.T) {
	for _, version := range []uint32{warden.HabitsVersion - 1, warden.HabitsVersion} {
		for _, kind := range []api.Kind{api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG, api.Kind_KIND_NETWORK} {
			w := newWorldOf(t, version)
			key, conf, back := storetest.Secret("key"), storetest.Secret("conf"), storetest.Network("back", "default")
			conf.Config = true
			text := &api.SecretVersion{Id: store.SecretVersionID(conf.Id, 1), SecretId: conf.Id, Version: 1, Data: []byte("x"), SizeBytes: 1, Config: true}
			shop := storetest.Attach(storetest.Service("shop", "default", storetest.Reference(key)), back)
			shop.Spec.Task.Configs = []*api.SecretReference{{SecretId: conf.Id, SecretName: conf.Name, Version: 1, Target: "/conf", Mode: 0o444}}
			placed, pending := storetest.Placed(storetest.Task(shop, 1), w.worker.Id), storetest.Task(shop, 2)
			w.ok(store.Put(key, 0), store.Put(storetest.SecretVersion(key, 1), 0), store.Put(conf, 0), store.Put(text, 0), store.Put(back, 0), storetest.Connect(w.worker, hash(1)))
			w.ok(store.Put(shop, 0), store.Put(placed, 0), store.Put(pending, 0))
			v := w.s.View()
			removal := remove(map[api.Kind]state.Record{api.Kind_KIND_SECRET: v.File(key.Id), api.Kind_KIND_CONFIG: v.File(conf.Id), api.Kind_KIND_NETWORK: v.Network(back.Id)}[kind])

			// Tasks that wait for their turn in an update still need the record.
			w.ok(put(v.Service(shop.Id), func(s *api.Service) { s.Spec.Task.Secrets, s.Spec.Task.Configs, s.Spec.Task.Network = nil, nil, nil }))
			if r := w.apply(removal); warden.Code(r.Code) != warden.CodeInUse {
				t.Errorf("version %d: removing the %s of running tasks = %q [%s], want [in-use]", version, store.Noun(kind), r.Text, r.Code)
			}

			w.ok(remove(w.s.View().Service(shop.Id)))
			want, desired := warden.Code(""), api.TaskState_TASK_SHUTDOWN
			if version < warden.HabitsVersion {
				want, desired = warden.CodeInUse, api.TaskState_TASK_RUNNING
			}
			if r := w.apply(removal); warden.Code(r.Code) != want {
				t.Fatalf("version %d: removing the %s of a removed service = %q [%s], want [%s]", version, store.Noun(kind), r.Text, r.Code, want)
			}
			v = w.s.View()
			for _, id := range []string{placed.Id, pending.Id} {
				announced := slices.Contains(w.lastKeys, state.Key{Kind: api.Kind_KIND_TASK, ID: id})
				if got := v.Task(id).GetDesiredState(); got != desired || announced != (want == "") {
					t.Errorf("version %d, %s: a task's desired state is %s, want %s; announced: %t", version, store.Noun(kind), got, desired, announced)
				}
			}
			if v.Object(api.Kind_KIND_EXPOSURE, store.ExposureID(w.worker.Id, key.Id, 1)) == nil {
				t.Errorf("version %d, %s: the exposure of the secret is gone", version, store.Noun(kind))
			}
			storetest.CheckLaws(t, v)
		}
	}
}
