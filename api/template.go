package api

import (
	"cmp"
	"slices"

	"warden/taskspec"
)

// HasTemplatedFiles reports whether one of the spec's secrets or configs is a template.
func (s *TaskSpec) HasTemplatedFiles() bool {
	templated := (*SecretReference).GetTemplated
	return slices.ContainsFunc(s.GetSecrets(), templated) || slices.ContainsFunc(s.GetConfigs(), templated)
}

// Expands reports whether a node replaces placeholders for the spec, in its settings or its files.
func (s *TaskSpec) Expands() bool { return s.GetTemplates() || s.HasTemplatedFiles() }

// LabelsUsed returns those of the service's labels that the placeholders in the spec's host name,
// environment and mounts refer to.
func (s *TaskSpec) LabelsUsed(labels map[string]string) map[string]string {
	if !s.GetTemplates() {
		return nil
	}
	return taskspec.Program{Env: s.GetEnv(), Container: s.container(), Mounts: s.mounts()}.LabelsUsed(labels)
}

// Facts returns the values of the task's placeholders. They come from the task's record alone, so
// the node and all managers get the same values.
func (t *Task) Facts() taskspec.Facts {
	node := t.GetNode()
	return taskspec.Facts{
		ServiceID: t.GetServiceId(), ServiceName: t.GetServiceName(), ServiceLabels: t.GetSpec().GetServiceLabels(),
		TaskID: t.GetId(), Slot: t.GetSlot(), Global: t.GetOnlyNode() != "",
		NodeID: cmp.Or(t.GetNodeId(), t.GetOnlyNode()), NodeHostname: node.GetHostname(), NodeOS: node.GetOs(), NodeArch: node.GetArch(),
	}
}

// Hostname returns the host name that the spec gives the placed task, with its placeholders
// replaced. It returns "" if the spec sets no host name, or if the placeholders give no valid host
// name, in which case the node rejects the task. Pure.
func (t *Task) Hostname() string {
	name := t.GetSpec().GetContainer().GetHostname()
	if t.GetSpec().GetTemplates() {
		name, _ = t.Facts().Hostname(name)
	}
	return name
}

// Facts returns what a task that is placed on the node now records about the node.
func (n *Node) Facts() *TaskNode {
	return &TaskNode{Hostname: n.GetHostname(), Os: n.GetDescription().GetOs(), Arch: n.GetDescription().GetArch()}
}

// On returns a shallow copy of the task, with the placeholder values that it would get on the node.
func (t *Task) On(n *Node) *Task {
	placed := Shallow(t)
	placed.NodeId, placed.Node = n.GetId(), n.Facts()
	return placed
}
