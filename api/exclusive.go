package api

import (
	"fmt"
	"time"

	"warden"
	"warden/taskspec"
)

// SharedFolder returns the first share or bind mount that the spec's tasks can write to, or "".
// Tasks on other nodes may reach the same folder: no manager can tell whether a path on a host is a
// local disk or a mount of NFS or Ceph.
func (s *TaskSpec) SharedFolder() string {
	for _, m := range s.mounts() {
		m = m.Effective()
		switch {
		case m.ReadOnly:
		case m.Type == taskspec.MountBind && !m.IsEngineSocket():
			return m.Source
		case m.IsShare():
			share, _ := m.Share() // No node starts a task with a malformed share.
			return share.String()
		}
	}
	return ""
}

// writesToCIFS reports whether the spec has a writable CIFS share. A node cannot cancel the unsent
// writes to one: the kernel repeats them if it can soon connect again.
func (s *TaskSpec) writesToCIFS() bool {
	for _, m := range s.mounts() {
		m = m.Effective()
		if !m.IsShare() || m.ReadOnly {
			continue
		}
		if share, _ := m.Share(); share.Type == taskspec.ShareCIFS {
			return true
		}
	}
	return false
}

// NeedsFence reports whether the spec's tasks must wait until their predecessor is known to have
// ended, even if that task is on another node.
func (s *TaskSpec) NeedsFence() bool { return s.GetExclusive() && s.SharedFolder() != "" }

// Lease returns the length of the lease of the spec's tasks, or 0 if they have none.
func (s *TaskSpec) Lease() time.Duration { return time.Duration(s.GetLeaseNs()) }

// CommonFolder returns a folder that both tasks would write to if they ran at once, or "". The
// tasks belong to one service, and t has a node. Different shares and bind mounts count as one
// folder, because an update may have changed only the folder's name.
func (t *Task) CommonFolder(other *Task) string {
	if folder := other.GetSpec().SharedFolder(); folder != "" && t.GetSpec().SharedFolder() != "" {
		return folder
	}
	if t.GetNodeId() != other.GetNodeId() {
		return ""
	}
	for name := range t.Volumes() {
		if t.Writes(name) && other.Writes(name) {
			return "volume " + name
		}
	}
	return ""
}

// Writes reports whether the task mounts the named volume, and can write to it.
func (t *Task) Writes(volume string) bool { return t.HasVolume(volume) && !t.OnlyReads(volume) }

// BecomesExclusive reports whether the service is exclusive, and its Fallback is not. A failed
// update then does not go back by itself, because the earlier tasks would wait for no writer.
func (s *Service) BecomesExclusive() bool {
	earlier := s.Fallback()
	return s.GetSpec().GetTask().GetExclusive() && earlier != nil && !earlier.GetSpec().GetTask().GetExclusive()
}

// AnyOrderStartsFirst reports whether an update or a rollback starts a task before its predecessor
// stops.
func (s *ServiceSpec) AnyOrderStartsFirst() bool {
	return s.GetUpdate().GetOrder() == UpdateOrder_UPDATE_ORDER_START_FIRST ||
		s.GetRollback().GetOrder() == UpdateOrder_UPDATE_ORDER_START_FIRST
}

// FencedByZone returns the names of the services whose tasks need a fence, for each zone.
func FencedByZone(services []*Service) map[string][]string {
	names := map[string][]string{}
	for _, s := range services {
		if task := s.GetSpec().GetTask(); task.NeedsFence() {
			names[task.Zone] = append(names[task.Zone], s.Spec.Name)
		}
	}
	return names
}

// CheckExclusive refuses settings about writers that contradict each other. Errors: CodeInvalid.
func (s *ServiceSpec) CheckExclusive() error {
	refuse := func(why, hint string) error {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "%s", why), hint)
	}
	exclusive, lease := s.GetTask().GetExclusive(), s.GetTask().Lease()
	switch {
	case lease != 0 && !exclusive:
		return refuse("only an exclusive service can have a lease", "remove the lease, or let the service be exclusive")
	case lease != 0 && (lease < warden.TaskLeaseMin || lease > warden.TaskLeaseMax):
		return refuse(fmt.Sprintf("a lease of %s is out of range", lease),
			fmt.Sprintf("give one from %s to %s, such as 60s", warden.TaskLeaseMin, warden.FormatSpan(warden.TaskLeaseMax)))
	case lease != 0 && s.GetTask().writesToCIFS():
		return refuse("the service has a lease and writes to a CIFS share, where a killed task's writes can arrive after the lease",
			"use an NFS share, or remove the lease and let the service stay exclusive")
	case exclusive && s.GetSharedWrites():
		return refuse("the service cannot both be exclusive and share its folders",
			"choose one of the two. To let an exclusive service share its folders, also set exclusive=false")
	case exclusive && s.AnyOrderStartsFirst():
		return refuse("the service is exclusive, so the old task must stop before the new one starts", "use the order stop-first")
	}
	return nil
}
