package agent_test

import (
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
)

// A node rejects tasks that its zone does not allow, even if its manager assigns them, and runs the
// others.
func TestTaskPolicy(t *testing.T) {
	var ordinary, more, bound, fine *api.Task
	c := newCluster(t, func(c *cluster) []*api.Object {
		c.taskPolicy = &api.TaskPolicy{Confinement: api.Confinement_CONFINEMENT_STRICT}
		ordinary, more, bound, fine = c.task("web"), c.task("host"), c.task("host"), c.task("host")
		ordinary.Spec.Container = &api.Container{Confinement: api.Confinement_CONFINEMENT_ORDINARY}
		more.Spec.Container = &api.Container{CapabilityAdd: []string{"NET_ADMIN"}}
		bound.Spec.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/srv", Target: "/srv"}}
		return []*api.Object{store.Wrap(ordinary), store.Wrap(more), store.Wrap(bound), store.Wrap(fine)}
	})
	c.run()
	c.awaitState(fine.Id, api.TaskState_TASK_RUNNING)
	for task, want := range map[*api.Task]string{ordinary: "strict confinement", more: "NET_ADMIN", bound: "/srv of their nodes"} {
		c.awaitState(task.Id, api.TaskState_TASK_REJECTED)
		if got := c.store.View().Task(task.Id).GetStatus().GetError(); !strings.Contains(got, want) {
			t.Errorf("the task's error is %q, want %q in it", got, want)
		}
	}
}

// A node gives a task the privileges that depend on its zone.
func TestZoneGrants(t *testing.T) {
	var task *api.Task
	c := newCluster(t, func(c *cluster) []*api.Object {
		c.taskPolicy = &api.TaskPolicy{SetuidAllowed: true, CapabilityDrop: []string{"SYS_CHROOT"}}
		task = c.task("web")
		task.Spec.Edition, task.Spec.Container = warden.FirstEdition, &api.Container{Confinement: api.Confinement_CONFINEMENT_ORDINARY}
		return []*api.Object{store.Wrap(task)}
	})
	c.run()
	c.awaitState(task.Id, api.TaskState_TASK_RUNNING)
	c.exec.mu.Lock()
	defer c.exec.mu.Unlock()
	if got := c.exec.containers[task.Id]; !got.Setuid || slices.Contains(got.Capabilities(), "SYS_CHROOT") {
		t.Errorf("the task has Setuid %t and the capabilities %q, want true and no SYS_CHROOT", got.Setuid, got.Capabilities())
	}
}

func TestANodeRejectsAForbiddenSecretVariable(t *testing.T) {
	var task *api.Task
	c := newCluster(t, func(c *cluster) []*api.Object {
		c.taskPolicy, c.node.Description = &api.TaskPolicy{SecretEnvForbidden: true}, &api.NodeDescription{ApplyVersion: warden.ApplyVersion}
		secret := c.secret("db", "canary")
		task = c.task("host", secret[0].GetSecret().GetId())
		task.Spec.Secrets[0].Env = "DB"
		return append(secret, store.Wrap(task))
	})
	c.run()
	c.awaitState(task.Id, api.TaskState_TASK_REJECTED)
	if got := c.store.View().Task(task.Id).GetStatus().GetError(); !strings.Contains(got, "does not allow secrets as environment variables") {
		t.Errorf("the task's error is %q, want the zone's rule", got)
	}
}
