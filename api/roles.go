package api

import (
	"bytes"
	"reflect"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/taskspec"
)

// EffectiveRole returns the role that the node may act in. The result is manager only if both Role
// and DesiredRole are manager, so that a demotion takes effect as soon as it is committed.
func (n *Node) EffectiveRole() Role {
	if n.GetRole() == Role_ROLE_MANAGER && n.GetDesiredRole() == Role_ROLE_MANAGER {
		return Role_ROLE_MANAGER
	}
	return Role_ROLE_WORKER
}

// Shows reports whether the node's record already contains the description d and the IP address ip.
func (n *Node) Shows(d *NodeDescription, ip string) bool {
	return n.GetIp() == ip && (d.GetHostname() == "" || d.GetHostname() == n.GetHostname()) && proto.Equal(n.GetDescription(), d)
}

// Clone returns a deep copy of m, which the caller may change.
func Clone[M proto.Message](m M) M { return proto.Clone(m).(M) }

// Shallow returns a shallow copy of m. The copy shares nested messages, slices and maps with m, so
// the caller may replace these fields but must not modify their contents.
func Shallow[M proto.Message](m M) M {
	out := m.ProtoReflect().New()
	// Go's reflection copies a field many times faster than that of protobuf.
	if from, to := reflect.ValueOf(m).Elem(), reflect.ValueOf(out.Interface()).Elem(); from.IsValid() {
		for i := range to.NumField() {
			if field := to.Field(i); field.CanSet() {
				field.Set(from.Field(i))
			}
		}
	}
	out.SetUnknown(m.ProtoReflect().GetUnknown()) // keep the fields that a newer version wrote
	return out.Interface().(M)
}

// Word returns the name of the role that users type.
func (r Role) Word() string {
	switch r {
	case Role_ROLE_MANAGER:
		return "manager"
	case Role_ROLE_WORKER:
		return "worker"
	}
	return "unspecified"
}

// Word returns the name of the availability that users type.
func (a Availability) Word() string {
	switch a {
	case Availability_AVAILABILITY_ACTIVE:
		return "active"
	case Availability_AVAILABILITY_PAUSE:
		return "pause"
	case Availability_AVAILABILITY_DRAIN:
		return "drain"
	}
	return "unspecified"
}

// Ongoing reports whether tasks are being replaced.
func (s UpdateState) Ongoing() bool {
	return s == UpdateState_UPDATE_UPDATING || s == UpdateState_UPDATE_ROLLING_BACK
}

// Paused reports whether the update or rollback has stopped replacing tasks because new tasks
// failed.
func (s UpdateState) Paused() bool {
	return s == UpdateState_UPDATE_PAUSED || s == UpdateState_UPDATE_ROLLBACK_PAUSED
}

// RollsBack reports whether s is a state of a rollback.
func (s UpdateState) RollsBack() bool {
	return s == UpdateState_UPDATE_ROLLING_BACK || s == UpdateState_UPDATE_ROLLBACK_PAUSED || s == UpdateState_UPDATE_ROLLED_BACK
}

// Ends reports whether s is a valid final state for an update that is in the given state. For
// example, only a rollback can end in UPDATE_ROLLED_BACK.
func (s UpdateState) Ends(ongoing UpdateState) bool {
	switch s {
	case UpdateState_UPDATE_PAUSED, UpdateState_UPDATE_COMPLETED:
		return ongoing == UpdateState_UPDATE_UPDATING
	case UpdateState_UPDATE_ROLLBACK_PAUSED, UpdateState_UPDATE_ROLLED_BACK:
		return ongoing == UpdateState_UPDATE_ROLLING_BACK
	}
	return false
}

// Word returns Docker's name for the state.
func (s UpdateState) Word() string {
	switch s {
	case UpdateState_UPDATE_UPDATING:
		return "updating"
	case UpdateState_UPDATE_PAUSED:
		return "paused"
	case UpdateState_UPDATE_COMPLETED:
		return "completed"
	case UpdateState_UPDATE_ROLLING_BACK:
		return "rollback_started"
	case UpdateState_UPDATE_ROLLBACK_PAUSED:
		return "rollback_paused"
	case UpdateState_UPDATE_ROLLED_BACK:
		return "rollback_completed"
	}
	return "unspecified"
}

// Word returns the name of the action that users type, or "" for an unknown action.
func (a FailureAction) Word() string {
	switch a {
	case FailureAction_FAILURE_ACTION_UNSPECIFIED, FailureAction_FAILURE_ACTION_PAUSE:
		return taskspec.ActionPause
	case FailureAction_FAILURE_ACTION_CONTINUE:
		return taskspec.ActionContinue
	case FailureAction_FAILURE_ACTION_ROLLBACK:
		return taskspec.ActionRollback
	}
	return ""
}

// Word returns the name of the order that users type, or "" for an unknown order.
func (o UpdateOrder) Word() string {
	switch o {
	case UpdateOrder_UPDATE_ORDER_UNSPECIFIED, UpdateOrder_UPDATE_ORDER_STOP_FIRST:
		return taskspec.OrderStopFirst
	case UpdateOrder_UPDATE_ORDER_START_FIRST:
		return taskspec.OrderStartFirst
	}
	return ""
}

// Word returns the name of the state that users see.
func (s TaskState) Word() string {
	switch s {
	case TaskState_TASK_NEW:
		return "new"
	case TaskState_TASK_PENDING:
		return "pending"
	case TaskState_TASK_ASSIGNED:
		return "assigned"
	case TaskState_TASK_ACCEPTED:
		return "accepted"
	case TaskState_TASK_PREPARING:
		return "preparing"
	case TaskState_TASK_STARTING:
		return "starting"
	case TaskState_TASK_RUNNING:
		return "running"
	case TaskState_TASK_COMPLETE:
		return "complete"
	case TaskState_TASK_FAILED:
		return "failed"
	case TaskState_TASK_REJECTED:
		return "rejected"
	case TaskState_TASK_SHUTDOWN:
		return "shutdown"
	case TaskState_TASK_ORPHANED:
		return "orphaned"
	}
	return "unspecified"
}

// Ended reports whether s is a final state, which a task never leaves.
func (s TaskState) Ended() bool { return s >= TaskState_TASK_COMPLETE }

// Holds reports whether the task occupies a node, which means that it has been placed and has not
// ended.
func (t *Task) Holds() bool { return t.GetNodeId() != "" && !t.GetStatus().GetState().Ended() }

// Past reports whether the task was told to stop and has ended. The record of such a task is kept
// only as history for users.
func (t *Task) Past() bool {
	return t.GetDesiredState() >= TaskState_TASK_SHUTDOWN && t.GetStatus().GetState().Ended()
}

// Word returns the name of the condition that users type.
func (r RestartCondition) Word() string {
	switch r {
	case RestartCondition_RESTART_ANY:
		return "any"
	case RestartCondition_RESTART_ON_FAILURE:
		return "on-failure"
	case RestartCondition_RESTART_NONE:
		return "none"
	}
	return ""
}

// Word returns the name of the liveness that users see.
func (l Liveness) Word() string {
	switch l {
	case Liveness_LIVENESS_READY:
		return "ready"
	case Liveness_LIVENESS_DOWN:
		return "down"
	}
	return "unknown"
}

// Approved reports whether an operator has approved the node's next certificate renewal, and the
// approval has not expired. The approval applies to the key in the node's record.
func (n *Node) Approved(now time.Time) bool {
	return n.GetApprovedNs() != 0 && now.Sub(time.Unix(0, n.GetApprovedNs())) < warden.ApprovalTTL
}

// HasKey reports whether sum is the SHA-256 sum of the key in the node's current or next leaf
// certificate. It returns false for a nil node.
func (n *Node) HasKey(sum [32]byte) bool {
	return bytes.Equal(n.GetKeyHash(), sum[:]) || bytes.Equal(n.GetNextKeyHash(), sum[:])
}
