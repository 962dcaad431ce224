package api

import (
	"slices"
	"strings"

	"warden"
)

// CheckRename returns an error unless the service may take another name under this apply version.
// Only a container may, and only if it has no identity and no placeholder in the source of a mount.
// tasks holds the service's tasks, whose specs can be older than that of the service.
func (s *Service) CheckRename(applyVersion uint32, tasks []*Task) error {
	switch {
	case s.GetSpec().GetRun() == nil:
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the name of a service never changes: it is %q", s.GetSpec().GetName()),
			"create another service, and remove this one")
	case applyVersion < warden.ComposeVersion:
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "older managers cannot rename containers"),
			"upgrade all managers first: `wardenctl status` names the others")
	case boundToName(s.Spec.Task) || slices.ContainsFunc(tasks, func(t *Task) bool { return t.Holds() && boundToName(t.Spec) }):
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the container has an identity, or a placeholder in the source of a mount"),
			"remove the container, and run it again with --name")
	}
	return nil
}

// boundToName reports whether a task has an identity, or a placeholder in the source of a mount.
func boundToName(t *TaskSpec) bool {
	return t.GetIdentity() != nil || slices.ContainsFunc(t.GetMounts(), func(m *Mount) bool { return strings.Contains(m.GetSource(), "{{") })
}
