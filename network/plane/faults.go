package plane

import (
	"fmt"
	"slices"

	"warden/api"
	"warden/internal/sandbox"
)

// A network check and the survey share the findings of this file, so a fault that is added here
// also reaches the cluster's status.

// hostFaults returns what is wrong on this host. It sends no packet. Withheld ports are left out,
// because the report has a field for them. crowded judges the conntrack table.
func (rc *reconciler) hostFaults(crowded func(count, most int) *api.NetworkFinding) (found []*api.NetworkFinding) {
	rc.mu.Lock()
	unmended, isOpen := rc.findings, rc.isOpen
	rc.mu.Unlock()
	if trouble := rc.status.trouble(); trouble != "" {
		found = append(found, &api.NetworkFinding{Class: "trouble", Text: trouble})
	}
	for _, fault := range sandbox.Faults() {
		if sandbox.IsFailing(fault) {
			found = append(found, &api.NetworkFinding{Class: "trouble", Text: fault.Error(),
				Hint: "check that the host has free memory and can start processes; the node tries again by itself"})
		}
	}
	if isOpen {
		found = append(found, rc.made.rules.Diverted(), rc.made.tunnel.Stuck(), crowded(conntrack("count"), conntrack("max")))
	}
	return append(slices.DeleteFunc(found, isNil), unmended...)
}

func isNil(f *api.NetworkFinding) bool      { return f == nil }
func isDiverted(f *api.NetworkFinding) bool { return f.GetClass() == api.FindingDiverted }

// unprotected returns a new note for each protection that the host does not allow. The caller holds
// rc.mu, and rc.made is not nil.
func (rc *reconciler) unprotected() []*api.NetworkFinding {
	notes := rc.ports.programs.notes()
	for _, fault := range slices.DeleteFunc(sandbox.Faults(), sandbox.IsFailing) {
		notes = append(notes, &api.NetworkFinding{Class: api.FindingUnprotected, Text: fault.Error(),
			Hint: "let the daemon use SYS_ADMIN, SYS_CHROOT, namespaces, seccomp and every uid; then restart the host"})
	}
	if rc.made.rules.LacksLatch() {
		notes = append(notes, &api.NetworkFinding{Class: api.FindingUnprotected,
			Text: "the node cannot load BPF programs, so its tasks are not isolated while a firewall's reload removes Warden's table",
			Hint: "use a kernel with the modules cls_bpf and sch_ingress, and let the daemon call bpf(2); then restart the host"})
	}
	if err := rc.made.tunnel.Unconfined(); err != nil {
		notes = append(notes, &api.NetworkFinding{Class: api.FindingUnprotected, Text: err.Error(),
			Hint: "the node replaces the process as soon as a manager has sent it the network state"})
	}
	if rc.privileged != nil {
		notes = append(notes, &api.NetworkFinding{Class: api.FindingUnprotected,
			Text: fmt.Sprintf("the network process keeps privileges that it does not use: %v", rc.privileged),
			Hint: "let the daemon call capset(2), prctl(2) and seccomp(2); then restart the host"})
	}
	if why := rc.made.tunnel.Free(); why != nil {
		notes = append(notes, &api.NetworkFinding{Class: "memory",
			Text: fmt.Sprintf("the process that encrypts the traffic to other nodes has no memory cgroup, "+
				"so a flood of packets can make it use up to 2 GiB: %v", why),
			Hint: "give the daemon a writable cgroup (systemd: Delegate=yes)"})
	}
	return notes
}
