package orchestrator_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
	"warden/taskspec"
)

const (
	oldImage = "registry.example/web:1"
	newImage = "registry.example/web:2"
)

// release is a running service with the old image. Two loops decide each pass, and one of them
// knows only the records, like a new leader.
type release struct {
	*twins
	id    string
	first []*api.Task // the tasks before the update, by slot
}

func newRelease(t *testing.T, replicas uint64, change ...func(*api.Service)) *release {
	r := &release{twins: newTwins(t, newBed(t), 1)}
	r.id = r.service("web", replicas, func(s *api.Service) {
		follow := storetest.Reference(r.secret)
		follow.Version = 0
		s.Spec.Task.Image, s.Spec.Task.Secrets, s.Spec.Update = oldImage, []*api.SecretReference{follow}, &api.UpdatePolicy{Parallelism: 1}
		for _, f := range change {
			f(s)
		}
	})
	r.run(20)
	r.first = r.wanted(r.id)
	return r
}

// ship gives the service the new image.
func (r *release) ship(change ...func(*api.Service)) {
	r.changeService(r.id, func(s *api.Service) {
		s.Spec.Task.Image = newImage
		for _, f := range change {
			f(s)
		}
	})
	r.run(1)
}

// run lets the nodes start and stop tasks for some seconds. They answer no request for a pull.
func (r *release) run(seconds int) {
	for range seconds {
		r.pass()
		for _, t := range r.s.View().TasksByService(r.id) {
			if t.Holds() && t.DesiredState == api.TaskState_TASK_SHUTDOWN {
				r.report(t, api.TaskState_TASK_SHUTDOWN)
			}
		}
		r.runAll(r.id)
		r.now = r.now.Add(time.Second)
	}
}

// answerPull lets the node of a running task report the end of its pull.
func (b *bed) answerPull(t *api.Task, failure string) {
	op := storetest.Report(t, api.TaskState_TASK_RUNNING)
	status := op.GetReportTask().Status
	status.Ready, status.Pull = t.Status.Ready, &api.PullResult{UpdateIndex: t.GetNextImage().GetUpdateIndex(), Error: failure}
	b.apply(op)
}

func (r *release) answer(slot int, failure string) {
	r.answerPull(r.s.View().Task(r.first[slot-1].Id), failure)
}

// wantSlots checks each slot: "old" and "pulls" mean that its first task still runs, "new" and
// "back" that a later task has the new or the old image.
func (r *release) wantSlots(want string) {
	r.t.Helper()
	var words []string
	for _, t := range r.wanted(r.id) {
		isFirst := slices.ContainsFunc(r.first, func(f *api.Task) bool { return f.Id == t.Id })
		switch {
		case isFirst && t.NextImage != nil:
			words = append(words, "pulls")
		case isFirst:
			words = append(words, "old")
		case t.Spec.Image == oldImage:
			words = append(words, "back")
		default:
			words = append(words, "new")
		}
	}
	if got := strings.Join(words, " "); got != want {
		r.t.Fatalf("the slots are %q, want %q; the update is %v", got, want, r.status(r.id))
	}
}

func (r *release) rotate() {
	next := api.Clone(r.s.View().Secret(r.secret.Id))
	next.CurrentVersion++
	r.apply(store.Put(next, next.Meta.Version), store.Put(storetest.SecretVersion(next, next.CurrentVersion), 0))
}

func (r *release) steal(nodeID string) {
	n := r.s.View().Node(nodeID)
	r.apply(store.Put(&api.Tombstone{Id: n.Id, Hostname: n.Hostname, Role: n.Role, Zone: n.Zone, KeyHashes: [][]byte{n.KeyHash},
		RemovedNs: r.now.UnixNano(), Compromised: true}, 0), store.Delete(n))
}

func TestTheOldTaskServesUntilItsNodeHasTheImage(t *testing.T) {
	for name, change := range map[string]func(*api.Service){
		"stop-first": func(*api.Service) {},
		"start-first with a volume": func(s *api.Service) {
			mountsData(s)
			s.Spec.Update.Order = api.UpdateOrder_UPDATE_ORDER_START_FIRST
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRelease(t, 1, change)
			home := r.first[0].NodeId
			// Without a preference, the successor would avoid this busy node.
			other := r.service("other", 3, func(s *api.Service) { s.Spec.Task.Constraints = []string{"node.id==" + home} })
			r.ship()
			r.runAll(other)
			r.run(60)
			r.wantSlots("pulls")
			r.answer(1, "")
			r.run(20)
			r.wantSlots("new")
			r.wantUpdate(r.id, api.UpdateState_UPDATE_COMPLETED, "")
			if got := r.wanted(r.id)[0].NodeId; got != home {
				t.Errorf("the successor is on node %s, want %s, which has the image", got, home)
			}
		})
	}
}

func TestABatchStopsWhenAllItsNodesHaveTheImage(t *testing.T) {
	r := newRelease(t, 3, func(s *api.Service) { s.Spec.Update.Parallelism = 2 })
	r.ship()
	r.answer(2, "")
	r.run(20)
	r.wantSlots("pulls pulls old")
	r.answer(1, "")
	r.run(20)
	r.wantSlots("new new pulls")
}

func TestAFailedPullStopsNoTask(t *testing.T) {
	const why = "web.1 keeps running, because its node cannot pull the new image: "
	for action, want := range map[api.FailureAction]api.UpdateState{
		api.FailureAction_FAILURE_ACTION_PAUSE:    api.UpdateState_UPDATE_PAUSED,
		api.FailureAction_FAILURE_ACTION_ROLLBACK: api.UpdateState_UPDATE_ROLLED_BACK,
	} {
		for failure, message := range map[string]string{"no such image": "no such image", "": "the pull has not ended after 10m0s"} {
			r := newRelease(t, 2, func(s *api.Service) { s.Spec.Update.FailureAction = action })
			r.ship()
			if failure != "" {
				r.answer(1, failure)
			} else {
				r.now = r.now.Add(warden.UpdateDeadline)
			}
			r.run(20)
			r.wantSlots("old old")
			r.wantUpdate(r.id, want, why+message)
		}
	}
}

func TestAResumedUpdatePullsAgain(t *testing.T) {
	r := newRelease(t, 1)
	r.ship()
	r.answer(1, "no such image")
	r.run(5)
	r.changeService(r.id, func(s *api.Service) { s.UpdateStatus = nil })
	r.run(20) // The task's status still has the failure of the first attempt.
	r.wantSlots("pulls")
	r.answer(1, "")
	r.run(20)
	r.wantSlots("new")
}

func TestAToleratedFailureIsPassedOverAndTriedAgain(t *testing.T) {
	r := newRelease(t, 2, func(s *api.Service) {
		s.Spec.Update.FailureAction = api.FailureAction_FAILURE_ACTION_CONTINUE
	})
	r.ship()
	asked := r.wanted(r.id)[0].NextImage.AskedNs
	r.answer(1, "no such image")
	r.run(2)
	r.answer(2, "")
	r.run(30)
	r.wantSlots("pulls new")
	r.wantUpdate(r.id, api.UpdateState_UPDATE_UPDATING, "")
	if r.wanted(r.id)[0].NextImage.AskedNs != asked {
		t.Error("the node is asked again within a minute")
	}
	r.run(40)
	if r.wanted(r.id)[0].NextImage.AskedNs == asked {
		t.Error("the node is not asked again after a minute")
	}
	r.answer(1, "")
	r.run(20)
	r.wantSlots("new new")
	r.wantUpdate(r.id, api.UpdateState_UPDATE_COMPLETED, "")
}

func TestSomeUpdatesWaitForNoPull(t *testing.T) {
	node := func(f func(*api.Node)) func(*release) {
		return func(r *release) {
			r.changeNode(r.first[0].NodeId, f)
			r.ship()
		}
	}
	spec := func(f func(*release, *api.ServiceSpec)) func(*release) {
		return func(r *release) { r.ship(func(s *api.Service) { f(r, s.Spec) }) }
	}
	for name, ship := range map[string]func(*release){
		"an older node":         node(func(n *api.Node) { n.Description.ApplyVersion = warden.OldestVersion - 1 }),
		"a paused node":         node(func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_PAUSE }),
		"start-first":           spec(func(_ *release, s *api.ServiceSpec) { s.Update.Order = api.UpdateOrder_UPDATE_ORDER_START_FIRST }),
		"a program of the host": spec(func(_ *release, s *api.ServiceSpec) { s.Task.Image = warden.HostImage }),
		"a new constraint": spec(func(r *release, s *api.ServiceSpec) {
			s.Task.Constraints = []string{"node.id!=" + r.first[0].NodeId}
		}),
	} {
		t.Run(name, func(t *testing.T) {
			r := newRelease(t, 1)
			ship(r)
			if asked := r.s.View().Task(r.first[0].Id).NextImage; asked != nil {
				t.Errorf("the node is asked for %v", asked)
			}
			r.run(20)
			r.wantSlots("new")
		})
	}
}

func TestADrainOrAnEvictionEndsTheWaitForAPull(t *testing.T) {
	for _, leave := range []func(r *release, nodeID string){
		(*release).steal,
		func(r *release, id string) {
			r.changeNode(id, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN })
		},
	} {
		r := newRelease(t, 1)
		r.ship()
		leave(r, r.first[0].NodeId)
		r.run(1)
		r.wantSlots("new")
	}
}

// The stolen node ran another service with the same secret. The order of the eviction and the
// rotation does not matter.
func TestARotationAfterATheftWaitsForNoPull(t *testing.T) {
	for events, want := range map[string]string{"rotate": "pulls", "steal": "pulls", "steal rotate": "new", "rotate steal": "new"} {
		r := newRelease(t, 1)
		other := r.service("other", 1, func(s *api.Service) {
			s.Spec.Task.Secrets = []*api.SecretReference{storetest.Reference(r.secret)}
			s.Spec.Task.Constraints = []string{"node.id!=" + r.first[0].NodeId}
		})
		r.ship()
		thief := r.wanted(other)[0].NodeId
		for event := range strings.FieldsSeq(events) {
			if event == "rotate" {
				r.rotate()
			} else {
				r.steal(thief)
			}
			r.run(2)
		}
		r.wantSlots(want)
	}
}

func TestOnlyANodeThatMayRunTheSuccessorGetsItsLogin(t *testing.T) {
	const image = "private.example/web:2"
	r := newRelease(t, 1)
	login := storetest.Secret(taskspec.LoginName("private.example"))
	login.Login = &api.RegistryLogin{Registry: "private.example", User: "ci"}
	password := storetest.SecretVersion(login, 1)
	r.apply(store.Put(login, 0), store.Put(password, 0))
	old := r.first[0]
	ask := func(image string) *api.Result {
		task := api.Clone(r.s.View().Task(old.Id))
		task.NextImage = &api.NextImage{Image: image, UpdateIndex: r.status(r.id).Index, Login: storetest.Reference(r.secret)}
		return r.try(store.Put(task, task.Meta.Version))
	}
	refused := func(when, image string, want warden.Code) {
		t.Helper()
		if got := ask(image); got.GetCode() != string(want) || r.s.View().Exposure(old.NodeId, password) != nil {
			t.Errorf("%s: the request gets %v, want %s and no exposure", when, got, want)
		}
	}
	refused("without an update", oldImage, warden.CodeConflict)
	r.changeService(r.id, func(s *api.Service) { s.Spec.Task.Image, s.Spec.Task.Zone = image, "pci" })
	refused("for another zone", image, warden.CodeWrongZone)
	r.changeService(r.id, func(s *api.Service) { s.Spec.Task.Zone = warden.DefaultZone })
	refused("for another image", "private.example/other", warden.CodeConflict)
	r.changeNode(old.NodeId, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_PAUSE })
	refused("on a paused node", image, warden.CodeNoFit)
	r.changeNode(old.NodeId, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_ACTIVE })

	result := ask(image)
	got := r.s.View().Task(old.Id).GetNextImage().GetLogin().GetSecretId()
	if got != login.Id || r.s.View().Exposure(old.NodeId, password) == nil {
		t.Errorf("the request gets %v and the login %q, want the registry's login and its exposure", result, got)
	}
}

// With random events and new images, the orchestrator decides the same with and without its memory.
// Once all nodes work again, every pull comes to an end.
func TestPullLaws(test *testing.T) {
	rapid.Check(test, func(t *rapid.T) {
		seed := rapid.Uint64().Draw(t, "seed")
		cryptotest.SetGlobalRandom(test, seed)
		w := newTwins(test, newBed(t), seed)
		turn := func(failures ...string) {
			w.obey()
			for _, task := range w.s.View().PresentTasks() {
				if task.NextImage != nil && task.Serves() && w.IntN(4) > 0 {
					w.answerPull(task, oneOf(w, failures...))
				}
			}
			w.now = w.now.Add(6 * time.Second)
			w.pass()
		}
		for range 30 {
			w.event()
			if s := api.Clone(oneOf(w, w.s.View().Services()...)); s != nil && w.IntN(4) == 0 {
				s.Spec.Task.Image = fmt.Sprint("registry.example/web:", w.IntN(3))
				w.try(store.Put(s, s.Meta.Version))
			}
			for range 1 + w.IntN(4) {
				turn("", "", "no such image")
			}
		}
		w.faulty = ""
		isAsked := func(task *api.Task) bool { return task.NextImage != nil && task.Serves() }
		for i := 0; slices.ContainsFunc(w.s.View().PresentTasks(), isAsked); i++ {
			if i == 300 {
				t.Fatalf("a request for a pull outlasts half an hour: %v", w.s.View().PresentTasks())
			}
			turn("")
		}
	})
}
