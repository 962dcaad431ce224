package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// VolumeDriver is Docker's name for the driver of volumes that are directories on their node. All
// of Warden's volumes are of this kind.
const VolumeDriver = "local"

// SecretNamesMax is the maximum number of service names in SecretUsers.
const SecretNamesMax = 3

// filter pairs a filter key, such as "name", with the function that matches a line against a value.
type filter struct {
	key  string
	fits func(l *Line, want string) bool
}

// filters holds the filters for each kind of list, in the order in which help texts show them.
var filters = map[Kind][]filter{
	Kind_KIND_NODE: {
		{"id", func(l *Line, want string) bool { return strings.HasPrefix(l.Object.GetNode().GetId(), want) }},
		{"name", func(l *Line, want string) bool { return hasPrefixFold(l.Object.GetNode().GetHostname(), want) }},
		{"role", func(l *Line, want string) bool {
			return strings.EqualFold(l.Object.GetNode().EffectiveRole().Word(), want)
		}},
		{"zone", func(l *Line, want string) bool { return strings.EqualFold(l.Object.GetNode().GetZone(), want) }},
		{"label", func(l *Line, want string) bool {
			return hasLabel(l.Object.GetNode().GetDescription().GetEngineLabels(), want)
		}},
		{"node.label", func(l *Line, want string) bool { return hasLabel(l.Object.GetNode().GetLabels(), want) }},
	},
	Kind_KIND_SERVICE: {
		{"id", func(l *Line, want string) bool { return strings.HasPrefix(l.Object.GetService().GetId(), want) }},
		{"name", func(l *Line, want string) bool {
			return strings.HasPrefix(l.Object.GetService().GetSpec().GetName(), want)
		}},
		{"label", func(l *Line, want string) bool { return hasLabel(l.Object.GetService().GetSpec().GetLabels(), want) }},
		{"mode", func(l *Line, want string) bool {
			return strings.EqualFold(l.Object.GetService().GetSpec().GetMode().Word(), want)
		}},
		{"zone", func(l *Line, want string) bool {
			return strings.EqualFold(l.Object.GetService().GetSpec().GetTask().GetZone(), want)
		}},
	},
	Kind_KIND_TASK: {
		{"id", func(l *Line, want string) bool { return strings.HasPrefix(l.Object.GetTask().GetId(), want) }},
		{"name", func(l *Line, want string) bool { return strings.HasPrefix(l.Object.GetTask().Name(), want) }},
		{"node", func(l *Line, want string) bool {
			id := l.Object.GetTask().GetNodeId()
			return strings.EqualFold(l.Hostname, want) || id != "" && strings.HasPrefix(id, want)
		}},
		{"service", func(l *Line, want string) bool { return strings.HasPrefix(l.Object.GetTask().GetServiceName(), want) }},
		{"desired-state", func(l *Line, want string) bool {
			return strings.EqualFold(l.Object.GetTask().ShownDesiredState().Word(), want)
		}},
		{"zone", func(l *Line, want string) bool {
			return strings.EqualFold(l.Object.GetTask().GetSpec().GetZone(), want)
		}},
		{"label", func(l *Line, want string) bool { return hasLabel(l.Object.GetTask().GetSpec().GetLabels(), want) }},
	},
	Kind_KIND_SECRET: secretFilters((*Object).GetSecret),
	Kind_KIND_CONFIG: secretFilters((*Object).GetConfig),
	Kind_KIND_VOLUME: {
		{"name", func(l *Line, want string) bool { return strings.HasPrefix(l.Object.GetVolume().GetName(), want) }},
		{"label", func(l *Line, want string) bool { return hasLabel(l.Object.GetVolume().GetLabels(), want) }},
		{"node", func(l *Line, want string) bool {
			return strings.EqualFold(l.Hostname, want) || strings.HasPrefix(l.Object.GetVolume().GetNodeId(), want)
		}},
		{"service", func(l *Line, want string) bool { return slices.Contains(l.Services, want) }},
		{"dangling", func(l *Line, want string) bool {
			return strings.EqualFold(fmt.Sprint(len(l.Services) == 0), want) || want == map[bool]string{true: "1", false: "0"}[len(l.Services) == 0]
		}},
		{"driver", func(l *Line, want string) bool { return want == VolumeDriver }},
	},
}

// secretFilters returns the filters of secrets or configs.
func secretFilters(of func(*Object) *Secret) []filter {
	return []filter{
		{"id", func(l *Line, want string) bool { return strings.HasPrefix(of(l.Object).GetId(), want) }},
		{"name", func(l *Line, want string) bool { return strings.HasPrefix(of(l.Object).GetName(), want) }},
		{"label", func(l *Line, want string) bool { return hasLabel(of(l.Object).GetLabels(), want) }},
		{"zone", func(l *Line, want string) bool { return slices.Contains(of(l.Object).GetZones(), want) }},
	}
}

func hasPrefixFold(s, prefix string) bool {
	return len(s) >= len(prefix) && strings.EqualFold(s[:len(prefix)], prefix)
}

// hasLabel reports whether the labels match want, which is either "key" or "key=value".
func hasLabel(labels map[string]string, want string) bool {
	key, value, exact := strings.Cut(want, "=")
	have, ok := labels[key]
	return ok && (!exact || have == value)
}

// FilterKeys returns the keys by which a list of the given kind can be filtered. It returns nil if
// the kind cannot be listed.
func FilterKeys(kind Kind) []string {
	var keys []string
	for _, f := range filters[kind] {
		keys = append(keys, f.key)
	}
	return keys
}

// Fits reports whether the line matches all wanted filters in a list of the given kind. The line
// must contain the complete record and, for tasks and volumes, the host name. A filter whose key is
// unknown for the kind matches nothing.
func (l *Line) Fits(kind Kind, wanted []*Filter) bool {
	return !slices.ContainsFunc(wanted, func(w *Filter) bool {
		i := slices.IndexFunc(filters[kind], func(f filter) bool { return f.key == w.GetKey() })
		return i < 0 || !slices.ContainsFunc(w.GetValues(), func(want string) bool { return filters[kind][i].fits(l, want) })
	})
}

// Name returns "service.slot".
func (t *Task) Name() string { return fmt.Sprintf("%s.%d", t.GetServiceName(), t.GetSlot()) }

// ShownState returns the state that users see. It is "unknown" for an absent task.
func (t *Task) ShownState() string {
	if t.Absent() {
		return "unknown"
	}
	return t.GetStatus().GetState().Word()
}

// Failed reports whether the task has failed or was rejected.
func (t *Task) Failed() bool {
	state := t.GetStatus().GetState()
	return state == TaskState_TASK_FAILED || state == TaskState_TASK_REJECTED
}

// Reason returns why the task failed, is absent, or is not running yet. It returns "" for a running
// task.
func (t *Task) Reason() string {
	st := t.GetStatus()
	switch {
	case t.Absent():
		return "its node is down"
	case st.GetError() != "":
		return st.GetError()
	case t.PullFailure() != "":
		return "its node cannot pull the new image: " + t.PullFailure()
	case st.GetState() < TaskState_TASK_RUNNING:
		return st.GetMessage()
	case st.GetState() == TaskState_TASK_FAILED && st.GetExitCode() != 0:
		return fmt.Sprintf("exit code %d", st.GetExitCode())
	case st.GetState() == TaskState_TASK_REJECTED, st.GetState() == TaskState_TASK_ORPHANED, st.GetState() == TaskState_TASK_FAILED:
		return st.GetMessage()
	}
	return ""
}

// ShownDesiredState returns the desired state that users see. A task that has ended and will not be
// restarted keeps the desired state TASK_RUNNING in its record, because the task still occupies its
// slot. For such a task, users see TASK_COMPLETE if it completed, and TASK_SHUTDOWN otherwise.
func (t *Task) ShownDesiredState() TaskState {
	switch state := t.GetStatus().GetState(); {
	case t.GetDesiredState() != TaskState_TASK_RUNNING || !state.Ended():
		return t.GetDesiredState()
	case state == TaskState_TASK_COMPLETE:
		return TaskState_TASK_COMPLETE
	}
	return TaskState_TASK_SHUTDOWN
}

// CompareTasks orders tasks for lists: by service and slot, with the newest task of each slot
// first. The order depends only on fields that never change, so an update never moves a task within
// a list.
func CompareTasks(a, b *Task) int {
	return cmp.Or(cmp.Compare(a.GetServiceName(), b.GetServiceName()), cmp.Compare(a.GetServiceId(), b.GetServiceId()), cmp.Compare(a.GetSlot(), b.GetSlot()),
		cmp.Compare(b.GetMeta().GetCreatedNs(), a.GetMeta().GetCreatedNs()), cmp.Compare(a.GetId(), b.GetId()))
}
