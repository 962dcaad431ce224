package docker

import "warden/executor"

// swarmLabels returns the labels that Swarm gives the container of a task, by which a host's
// monitoring finds it. As in Swarm, they override the labels of the spec and of the image. The
// stack's label is not among them, because the spec has it already.
//
// The labels are only for other programs: Warden finds its containers by labelState. A Swarm on the
// same engine does not take these containers for its own, because it looks for the IDs of its own
// tasks and node.
func swarmLabels(spec executor.Spec) map[string]string {
	const prefix = "com.docker.swarm."
	return map[string]string{
		prefix + "task": "", prefix + "task.id": spec.TaskID, prefix + "task.name": spec.TaskName,
		prefix + "service.id": spec.ServiceID, prefix + "service.name": spec.ServiceName, prefix + "node.id": spec.NodeID,
	}
}
