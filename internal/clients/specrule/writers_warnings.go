package specrule

import (
	"fmt"
	"slices"
	"time"

	"warden/api"
)

// This file has the warnings about the tasks that write to a service's folders.

// steadyLease is the shortest lease that outlasts the death of a manager's host. A node leaves a
// silent manager only after 15 s, and may then have to wait for an election.
const steadyLease = 30 * time.Second

// WriterWarnings returns the warnings about a service's new spec. had is the former spec, or nil.
// The warning of two writers is repeated until the service says what it wants. No setting ends the
// other warnings, so only the change that causes them gets them.
func WriterWarnings(spec, had *api.ServiceSpec, _ uint32) []string {
	if folder, why := TwoWriters(spec); folder != "" {
		return []string{fmt.Sprintf("service %s can get two writers on %s, because %s. %s", spec.GetName(), folder, why, WaysOut(spec))}
	}
	known := exclusiveWarnings(had)
	return slices.DeleteFunc(exclusiveWarnings(spec), func(w string) bool { return slices.Contains(known, w) })
}

// WaysOut tells the author of a service that TwoWriters names how to say what the service wants.
func WaysOut(spec *api.ServiceSpec) string {
	flags := "--exclusive"
	if spec.AnyOrderStartsFirst() {
		flags += " --update-order stop-first --rollback-order stop-first"
	}
	ways := "To allow only one, as a database needs, run `wardenctl service update " + flags + " " + spec.GetName() + "`. " +
		"If the tasks share the folder on purpose, give --shared-writes instead"
	if spec.GetLabels()[api.StackLabel] != "" {
		ways += ". In a stack file, write `exclusive: true` or `shared_writes: true` below x-warden"
	}
	return ways
}

// exclusiveWarnings says where an exclusive service may surprise its author.
func exclusiveWarnings(spec *api.ServiceSpec) (warnings []string) {
	if !spec.GetTask().GetExclusive() {
		return nil
	}
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	name, replicas, lease := spec.GetName(), spec.GetReplicas(), spec.GetTask().Lease()
	folder, volume := spec.GetTask().SharedFolder(), commonVolume(spec)
	switch {
	case spec.GetMode().Job(): // The tasks take turns.
	case folder != "" && spec.GetMode().Global():
		warn("service %s is exclusive and writes to %s, so its task runs on only one node, and the other tasks wait. "+
			"Warden counts a share or a bind mount as the same folder on all nodes", name, folder)
	case folder != "" && replicas > 1:
		warn("service %s is exclusive and writes to %s, so only 1 of its %d tasks runs, and the rest wait. "+
			"To end the wait, run `wardenctl service scale %[1]s=1`", name, folder, replicas)
	case volume != "" && replicas > 1:
		warn("service %s is exclusive, so each of its %d tasks needs a node of its own, and has separate data in volume %s. "+
			"A task that finds no such node waits", name, replicas, volume)
	}
	switch {
	case lease == 0:
	case folder == "":
		warn("the lease of service %s brings no failover, because the service writes to no share and no bind mount. "+
			"The lease still kills the tasks of a node that loses the managers; a lease of 0 ends that", name)
	case lease < steadyLease:
		warn("the lease of service %s is only %s, so the death of one manager's host can kill a healthy task. "+
			"A lease of %s or more outlasts that", name, lease, steadyLease)
	}
	return warnings
}
