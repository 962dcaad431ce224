package api

import (
	"slices"
	"strings"
)

// Text says which versions of secrets the retries of a paused update get. It returns "" for nil.
func (r *Retries) Text() string {
	old, next := strings.Join(r.GetOldVersions(), " and "), strings.Join(r.GetNewVersions(), " and ")
	ends := "the pause ends by itself once a retry works with " + next
	switch {
	case r.GetNoWayBack() && next != "":
		return "retries get " + next + ", because a part of the earlier version was removed; " + ends
	case r.GetNoWayBack():
		return "retries get the new version of the service, because a secret, config or network of the earlier one was removed"
	case next != "":
		return "retries get " + old + ", or " + next + " if that fails too; " + ends
	case old != "":
		return "retries get the earlier version of the service, with " + old
	}
	return ""
}

// Is reports whether the reference is this pin.
func (p *RollbackPin) Is(r *SecretReference) bool {
	return p.GetSecretId() == r.GetSecretId() && p.GetVersion() == r.GetVersion() && p.GetTarget() == r.GetTarget()
}

// PinnedByRollback reports whether an automatic rollback has pinned r, which is a reference in the
// service's spec.
func (s *Service) PinnedByRollback(r *SecretReference) bool {
	return slices.ContainsFunc(s.GetRollbackPins(), func(p *RollbackPin) bool { return p.Is(r) })
}

// Unpinned returns a copy of the service's spec that follows each secret which an automatic
// rollback has pinned. It returns nil if there is no such secret. Pins of configs stay.
func (s *Service) Unpinned() *ServiceSpec {
	if !slices.ContainsFunc(s.GetSpec().GetTask().GetSecrets(), s.PinnedByRollback) {
		return nil
	}
	spec := Clone(s.GetSpec())
	for _, r := range spec.Task.Secrets {
		if s.PinnedByRollback(r) {
			r.Version = 0
		}
	}
	return spec
}
