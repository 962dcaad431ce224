package adversary

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/test/testcluster"
)

// attackTasks sends w1 tasks and secrets that no signer has signed.
func (s *siege) attackTasks(t *testing.T) {
	password := s.task(t, "db").Spec.Secrets[0]
	for _, c := range []struct {
		name, refusal string
		change        func(*api.TaskSpec)
	}{
		{"ChangesACommand", `"command"`, func(spec *api.TaskSpec) { spec.Command = []string{"sleep", "666"} }},
		{"AddsAMount", `"mounts"`, func(spec *api.TaskSpec) {
			spec.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/usr/share", Target: "/mnt", ReadOnly: true}}
		}},
		{"ChangesAHealthCheck", `"health"`, func(spec *api.TaskSpec) {
			spec.Health = &api.HealthCheck{Test: []string{"CMD", "cat", "/run/secrets/web-token"}, IntervalNs: int64(time.Second)}
		}},
		{"AddsAnotherSecret", `"secrets"`, func(spec *api.TaskSpec) { spec.Secrets = append(spec.Secrets, password) }},
		{"SwapsTheIDOfASecret", "not signed", func(spec *api.TaskSpec) { spec.Secrets[0].SecretId = password.SecretId }},
	} {
		s.try(t, c.name, func(t *testing.T) bool {
			task := s.copyOf(t, "web")
			c.change(task.Spec)
			return s.starts(t, task, c.refusal)
		})
	}
	s.try(t, "ReplacesASecret", func(t *testing.T) bool {
		task, value := s.copyOf(t, "web"), []byte("chosen by the attacker")
		if s.guarded { // Anybody can seal a value to the public zone key.
			var err error
			value, err = s.charterAt(t, 1).Draft().AddValue(&api.ValueLine{Name: "web-token"}, value)
			check(t, err)
		}
		id := warden.NewID()
		task.Spec.Secrets[0].SecretId = id
		s.victims[s.w1].send(t, &api.AssignmentSet{PutSecrets: []*api.SecretMaterial{{SecretId: id, Version: 1, Data: value}}})
		return s.starts(t, task, "not signed")
	})
	s.try(t, "ReplaysARemovedService", func(t *testing.T) bool { return s.starts(t, anew(s.removed), "does not list") })
	s.try(t, "SwapsAnImage", func(t *testing.T) bool {
		task := s.copyOf(t, "idle")
		task.Spec.Image = registry + "/backdoor@sha256:" + strings.Repeat("b", 64)
		return s.pulls(t, task, func(*http.Request) bool { return true })
	})
	s.try(t, "NamesASecretAsALogin", func(t *testing.T) bool {
		task, asked := s.copyOf(t, "idle"), atomic.Bool{}
		task.Login = password
		worked := s.pulls(t, task, func(r *http.Request) bool {
			asked.Store(true)
			user, word, _ := r.BasicAuth()
			return user+":"+word == planted
		})
		// A sealed value is random, so it may lack the colon that makes it look like a login.
		last, _ := s.victims[s.w1].states.Load(task.Id)
		isNoLogin := s.guarded && strings.Contains(last.(*api.TaskStatus).GetError(), "lack the user or the password")
		if !asked.Load() && !isNoLogin {
			t.Error("the node has not asked the registry for the signed image")
		}
		return worked
	})
}

// copyOf returns a new task for w1 with the unchanged spec of a service.
func (s *siege) copyOf(t *testing.T, name string) *api.Task {
	task, service := anew(s.task(t, "web")), s.ServiceByName(name)
	task.ServiceId, task.ServiceName = service.Id, name
	task.Spec = api.Clone(api.Resolve(service.Spec.Task, func(string) uint64 { return 1 }))
	return task
}

func anew(task *api.Task) *api.Task {
	task.Id, task.Status = warden.NewID(), &api.TaskStatus{State: api.TaskState_TASK_ASSIGNED}
	return task
}

// run gives w1 the task until the task runs or ends, and returns the task's status.
func (s *siege) run(t *testing.T, task *api.Task) (status *api.TaskStatus) {
	v := s.victims[s.w1]
	v.send(t, &api.AssignmentSet{PutTasks: []*api.Task{task}})
	testcluster.Await(t, patience, func() error {
		last, _ := v.states.Load(task.Id)
		if status, _ = last.(*api.TaskStatus); status.GetState() < api.TaskState_TASK_RUNNING {
			return fmt.Errorf("the task's status is %v", status)
		}
		return nil
	})
	v.send(t, &api.AssignmentSet{RemoveTasks: []string{task.Id}})
	t.Log(status.State, status.Error)
	return status
}

// starts reports whether w1 starts the task. If w1 does not, the task's error must contain refusal,
// and the node's log must name the task.
func (s *siege) starts(t *testing.T, task *api.Task, refusal string) bool {
	status := s.run(t, task)
	if status.State == api.TaskState_TASK_RUNNING {
		return true
	}
	if !strings.Contains(status.Error, refusal) {
		t.Errorf("the task's error is %q, want one with %q", status.Error, refusal)
	}
	testcluster.Await(t, patience, func() error {
		if log, _ := os.ReadFile(s.w1.Log); !strings.Contains(string(log), task.Id) {
			return fmt.Errorf("the node's log does not name task %s", task.Id)
		}
		return nil
	})
	return false
}

// pulls reports whether the task makes w1 send a wanted request to the attacker's registry.
func (s *siege) pulls(t *testing.T, task *api.Task, wanted func(*http.Request) bool) bool {
	port, err := s.w1.Listen(registry)
	check(t, err)
	var got atomic.Bool
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if wanted(r) {
			got.Store(true)
		}
		w.Header().Set("WWW-Authenticate", `Basic realm="registry"`)
		w.WriteHeader(http.StatusUnauthorized)
	})}
	go server.Serve(port) // ends with Close
	defer port.Close()
	defer server.Close()
	s.run(t, task)
	return got.Load()
}
