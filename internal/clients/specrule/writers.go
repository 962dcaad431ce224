package specrule

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"warden/api"
)

// Writers is what a command's flags or a client's labels say about the writers of a service. A nil
// field was not given.
type Writers struct {
	Exclusive, Shared *bool
	Lease             *time.Duration
}

// Apply changes the spec. A lease implies exclusivity, and exclusivity ends the shared writes.
// Settings that contradict each other give a spec that api.ServiceSpec.CheckExclusive refuses. So
// does Shared alone on an exclusive service, because it must not end a protection that it does not
// name.
func (w Writers) Apply(spec *api.ServiceSpec) {
	t := spec.Task
	switch {
	case w.Exclusive != nil && !*w.Exclusive:
		t.Exclusive, t.LeaseNs = false, 0
	case w.Exclusive != nil, w.Lease != nil && *w.Lease != 0:
		t.Exclusive, spec.SharedWrites = true, false
	}
	if w.Lease != nil {
		t.LeaseNs = int64(*w.Lease)
	}
	if w.Shared != nil {
		spec.SharedWrites = *w.Shared
	}
}

// TwoWriters returns the first folder that two tasks of the service can write to at once, and the
// reason. It returns "" if there is none, or if the service says whether its tasks may share. A
// container of `docker run` cannot say so, and gets "" too.
func TwoWriters(spec *api.ServiceSpec) (folder, why string) {
	isGlobal := spec.GetMode().Global()
	hasSaid := spec.GetTask().GetExclusive() || spec.GetSharedWrites()
	if hasSaid || spec.GetRun() != nil || (!isGlobal && spec.GetReplicas() == 0) {
		return "", ""
	}
	mayShareNode := !isGlobal && runsSeveral(spec) && spec.GetPlacement().GetReplicasMaxPerNode() != 1
	if name := commonVolume(spec); name != "" && mayShareNode {
		return "volume " + name, "two of its tasks can run on one node"
	}
	for _, m := range spec.GetTask().GetMounts() {
		alone := &api.TaskSpec{Mounts: []*api.Mount{m}}
		paths, _ := alone.MountedSources()
		folder, isPath := alone.SharedFolder(), len(paths) > 0
		switch {
		case folder == "", isPath && holdsNoData(folder):
		case spec.AnyOrderStartsFirst():
			return folder, "with start-first, a new task starts before the old one stops"
		case isGlobal && isPath: // Each task most likely writes to a disk of its own host.
		case runsSeveral(spec):
			return folder, "all its tasks mount that folder"
		default:
			return folder, "a task on a node that is cut off keeps running beside its replacement"
		}
	}
	return "", ""
}

// commonVolume returns the first local volume that two slots of the service write to if their tasks
// run on one node, or "".
func commonVolume(spec *api.ServiceSpec) string {
	first := &api.Task{Id: "1", Slot: 1, ServiceName: spec.GetName(), Spec: spec.GetTask()}
	second := &api.Task{Id: "2", Slot: 2, ServiceName: spec.GetName(), Spec: spec.GetTask()}
	for name := range first.Volumes() {
		if first.Writes(name) && second.Writes(name) {
			return name
		}
	}
	return ""
}

// runsSeveral reports whether the service asks for more than one task at a time.
func runsSeveral(spec *api.ServiceSpec) bool {
	return spec.GetMode().Global() || min(spec.GetReplicas(), cmp.Or(spec.GetMaxConcurrent(), spec.GetReplicas())) > 1
}

// holdsNoData reports whether a path of the host is a socket or a file of the time zone. People
// often mount these without readonly.
func holdsNoData(path string) bool {
	return strings.HasSuffix(path, ".sock") || slices.Contains([]string{"/etc/localtime", "/etc/timezone"}, path)
}
