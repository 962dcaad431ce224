package docker_test

import (
	"testing"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

// Neither a service nor its image can forge the labels by which a host's monitoring finds a task.
func TestContainerHasTheLabelsOfSwarm(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	id := warden.NewID()
	task := start(t, l.executor(t, tasksDir(t)), executor.Spec{TaskID: id, ServiceName: "shop_web", ServiceID: "s", NodeID: "n",
		TaskName: "shop_web.1." + id, Program: taskspec.Program{
			Image: l.image(t, "LABEL com.docker.swarm.service.name=forged com.docker.swarm.task=forged"), Command: []string{"sleep", "60"},
			Labels: map[string]string{"com.docker.stack.namespace": "shop", "com.docker.swarm.node.id": "forged"}}})
	labels := l.inspect(t, task.ID()).Config.Labels
	for key, want := range map[string]string{
		"stack.namespace": "shop", "swarm.service.name": "shop_web", "swarm.service.id": "s", "swarm.node.id": "n",
		"swarm.task": "", "swarm.task.id": task.ID(), "swarm.task.name": "shop_web.1." + id,
	} {
		if got, has := labels["com.docker."+key]; !has || got != want {
			t.Errorf("label com.docker.%s = %q, want %q", key, got, want)
		}
	}
}
