package agent_test

import (
	"testing"

	"warden/api"
	"warden/executor"
	"warden/store"
)

// Only the health check decides whether a task that has one is ready. A healthy task takes
// connections even if the network finds no listener, and a listening task takes none until it is
// healthy.
func TestHealthCheckDecidesAlone(t *testing.T) {
	n := newFakeNetwork()
	var deaf, slow *api.Task
	c := newCluster(t, func(c *cluster) []*api.Object {
		c.network = n
		c.node.Network = &api.NodeNetwork{Number: 1, Address: "10.192.0.1"}
		deaf, slow = c.task("checked"), c.task("checked")
		deaf.Address, slow.Address = "10.192.0.2", "10.192.0.3"
		deaf.Spec.Network, slow.Spec.Network = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}, &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}
		return []*api.Object{store.Wrap(deaf), store.Wrap(slow)}
	})
	c.run()
	now := func(x *api.Task) *api.Task { return c.store.View().Task(x.Id) }
	for _, x := range []*api.Task{deaf, slow} {
		c.await("the task to wait for its health check", func() bool { return now(x).GetStatus().GetHealth() == api.Health_HEALTH_STARTING })
	}
	n.change(func() { n.ready[deaf.Id], n.ready[slow.Id] = false, true })
	c.exec.mu.Lock()
	health := c.exec.tasks[deaf.Id].health
	c.exec.mu.Unlock()
	health <- executor.Health{State: executor.HealthHealthy}
	c.await("the healthy task to take connections", func() bool { return now(deaf).Serves() })
	if status := now(slow).GetStatus(); status.GetReady() {
		t.Errorf("a task that is not healthy yet is ready: %v", status)
	}
}
