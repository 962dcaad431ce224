package agent_test

import (
	"testing"

	"warden/api"
	"warden/store"
)

// A node gives an allowance to the tasks of the protected service, and to no others.
func TestOnlyAProtectedServiceGetsItsAllowance(t *testing.T) {
	var agent, web *api.Task
	c := newCluster(t, func(c *cluster) []*api.Object {
		c.taskPolicy = &api.TaskPolicy{ProtectedServices: []*api.ProtectedService{{Name: "agent", BindMounts: []string{"/var/log"}}}}
		agent, web = c.task("host"), c.task("host")
		agent.ServiceName = "agent"
		agent.Spec.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/var/log", Target: "/logs"}}
		web.Spec.Mounts = agent.Spec.Mounts
		return []*api.Object{store.Wrap(agent), store.Wrap(web)}
	})
	c.run()
	c.awaitState(agent.Id, api.TaskState_TASK_RUNNING)
	c.awaitRejection(web.Id, "does not allow tasks to mount /var/log")
}
