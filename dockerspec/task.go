package dockerspec

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/scheduler"
)

// FormatTask shows the task of a line. service is the task's service, or nil if it was removed.
func FormatTask(line *api.Line, service *api.Service) swarm.Task {
	t := line.GetObject().GetTask()
	shown := FormatTaskState(line, service)
	shown.Spec, shown.NetworksAttachments = FormatTaskSpec(t.GetSpec()), FormatAttachments(t)
	return shown
}

// FormatTaskState is like FormatTask, but leaves out Spec and NetworksAttachments. They take most
// of the time, and the tasks of a service have them in common, except for their addresses.
func FormatTaskState(line *api.Line, service *api.Service) swarm.Task {
	t := line.GetObject().GetTask()
	shown := swarm.Task{
		ID: t.GetId(), Meta: FormatMeta(t.GetMeta()), ServiceID: t.GetServiceId(), Slot: shownSlot(t, service), NodeID: cmp.Or(t.GetNodeId(), t.GetOnlyNode()),
		Annotations: swarm.Annotations{Labels: map[string]string{}}, Status: taskStatus(t, service), DesiredState: desiredTaskState(t, service),
	}
	if service.GetSpec().GetMode().Job() {
		// A change such as a new constraint raises the spec's version, but does not repeat the job.
		version := t.GetSpecVersion()
		if line.GetCurrent() && t.GetDesiredState() == api.TaskState_TASK_RUNNING {
			version = service.GetSpecVersion()
		}
		shown.JobIteration = new(jobIteration(version))
		// A maker's round goes on after its task has ended, so the docker command must wait for
		// roundStatus.
		if service.GetSpec().GetTask().GetMakes() != nil {
			shown.JobIteration = nil
		}
	}
	return shown
}

func shownSlot(t *api.Task, service *api.Service) int {
	switch {
	case t.GetOnlyNode() != "":
		return 0
	case service.GetSpec().GetMode().Job():
		return int(t.GetSlot()) - 1 // Swarm counts the slots of a job from 0.
	}
	return int(t.GetSlot())
}

// TaskName returns the name that Swarm gives a task, such as web.1.ID.
func TaskName(t *api.Task, shown *swarm.Task) string {
	if shown.Slot == 0 && shown.NodeID != "" {
		return t.GetServiceName() + "." + shown.NodeID + "." + shown.ID
	}
	return t.GetServiceName() + "." + strconv.Itoa(shown.Slot) + "." + shown.ID
}

func taskStatus(t *api.Task, service *api.Service) swarm.TaskStatus {
	st := t.GetStatus()
	shown := swarm.TaskStatus{
		Timestamp: timeOf(cmp.Or(st.GetTimeNs(), t.GetMeta().GetUpdatedNs())), State: swarm.TaskState(st.GetState().Word()),
		Message: PlainText(st.GetMessage()), Err: PlainText(st.GetError()),
	}
	switch shown.Message {
	case "running":
		shown.Message = "started"
	case "complete":
		shown.Message = "finished"
	}
	// Clients show only Err, so it must say why a task waits or has failed.
	switch state := st.GetState(); {
	case state == api.TaskState_TASK_FAILED && st.GetExitCode() != 0 && (shown.Err == "" || shown.Err == "exit code "+strconv.Itoa(int(st.GetExitCode()))):
		shown.Err = nonZeroExit(st.GetExitCode())
	case t.Absent():
		shown.Err = t.Reason()
		// Proxies send traffic to every task in the state running, and Swarm has no state unknown.
		if t.GetBypassed() && state == api.TaskState_TASK_RUNNING {
			shown.State = swarm.TaskStateStarting
		}
	case shown.Err != "":
	case state == api.TaskState_TASK_PENDING && st.GetReasonClass() != "":
		shown.Message, shown.Err = "pending task scheduling", shown.Message
	case state == api.TaskState_TASK_FAILED, state == api.TaskState_TASK_REJECTED:
		shown.Err = shown.Message
	}
	if st.GetState() >= api.TaskState_TASK_STARTING {
		// A task has no container with an ID of its own.
		shown.ContainerStatus = &swarm.ContainerStatus{ContainerID: t.GetId(), ExitCode: int(st.GetExitCode())}
	}
	if st.GetState() == api.TaskState_TASK_RUNNING {
		for _, p := range service.GetPorts() {
			if p.GetMode() == api.PublishMode_PUBLISH_HOST {
				shown.PortStatus.Ports = append(shown.PortStatus.Ports, publishedPort(p))
			}
		}
	}
	return shown
}

// nonZeroExit returns Swarm's words for a program that has failed.
func nonZeroExit(code int32) string { return fmt.Sprintf("task: non-zero exit (%d)", code) }

func desiredTaskState(t *api.Task, service *api.Service) swarm.TaskState {
	switch desired := t.ShownDesiredState(); {
	case service == nil:
		return swarm.TaskStateRemove
	case desired != api.TaskState_TASK_SHUTDOWN && service.GetSpec().GetMode().Job():
		return swarm.TaskStateComplete
	case desired == api.TaskState_TASK_RUNNING:
		return swarm.TaskStateRunning
	}
	return swarm.TaskStateShutdown
}

// FormatAttachments shows the networks of a task. A task has the same address in all of them.
func FormatAttachments(t *api.Task) (all []swarm.NetworkAttachment) {
	var addresses []netip.Prefix
	if p := AddressPrefix(t.GetAddress()); p.IsValid() {
		addresses = []netip.Prefix{p}
	}
	for _, n := range t.GetSpec().GetNetwork().GetNetworks() {
		driver := swarm.Driver{Name: "overlay"}
		all = append(all, swarm.NetworkAttachment{Addresses: addresses, Network: swarm.Network{ID: n.GetNetworkId(), DriverState: driver, Spec: swarm.NetworkSpec{
			Annotations: swarm.Annotations{Name: n.GetNetworkName(), Labels: map[string]string{}}, DriverConfiguration: &driver, Scope: "swarm",
		}}})
	}
	return all
}

// AddressPrefix returns an address in CIDR form, or the zero prefix if the text is no address.
func AddressPrefix(address string) netip.Prefix {
	a, err := netip.ParseAddr(address)
	if err != nil {
		return netip.Prefix{}
	}
	return netip.PrefixFrom(a, a.BitLen())
}

// MeetsConstraints reports whether the node meets the constraints of the spec.
func MeetsConstraints(spec *api.TaskSpec, n *api.Node) bool {
	d := n.GetDescription()
	node := scheduler.Node{ID: n.GetId(), Hostname: n.GetHostname(), Role: n.EffectiveRole().Word(), Zone: n.GetZone(), IP: n.GetIp(),
		OS: d.GetOs(), Arch: d.GetArch(), Labels: n.GetLabels(), EngineLabels: d.GetEngineLabels()}
	return !slices.ContainsFunc(spec.GetConstraints(), func(text string) bool {
		c, err := scheduler.ParseConstraint(text)
		return err != nil || !c.Matches(node)
	})
}

// PlainText escapes the characters that a terminal would not show as text, except for newlines.
// Docker's clients print messages as they get them.
func PlainText(s string) string {
	if warden.Printable(s) {
		return s
	}
	var b strings.Builder
	for _, r := range s {
		if r == '\n' || unicode.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}
