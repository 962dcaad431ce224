package agent

import (
	"context"

	"google.golang.org/grpc"

	"warden/api"
)

// The shortest offline limit must leave room for these timeouts.
const (
	SilenceMax     = silenceMax
	DialBackoffMax = dialBackoffMax
)

// Assign serves a stream of assignment sets in a new session.
func (a *Agent) Assign(stream grpc.BidiStreamingServer[api.AssignmentSet, api.AssignmentAck]) error {
	return newSession(a, "manager").Assign(stream)
}

// GuardedCalls lists the calls that a guarded node answers.
var GuardedCalls = guardedCalls

// Vet returns the record that a guarded node builds for a new task.
func (a *Agent) Vet(claimed *api.Task) (*api.Task, error) { return a.vet(claimed, a.cfg.Describe()) }

// Collect asks for the values of a maker's task in a new session.
func (a *Agent) Collect(taskID string) (*api.CollectReply, error) {
	return newSession(a, "manager").Collect(atOnce, &api.CollectRequest{TaskId: taskID})
}

// HeldSecrets returns the number of values that the node has in memory.
func (a *Agent) HeldSecrets() int {
	a.secrets.mu.Lock()
	defer a.secrets.mu.Unlock()
	return len(a.secrets.values)
}

// AdoptedStatus adopts the executor's tasks without running them, and returns the status of one.
func (a *Agent) AdoptedStatus(ctx context.Context, taskID string) (*api.TaskStatus, error) {
	if err := a.adopt(ctx); err != nil {
		return nil, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.tasks[taskID].status, nil
}
