package api

import (
	"slices"

	"google.golang.org/protobuf/proto"
)

// A running task can get a new version of a secret or config in place, if the reference's on_change
// field allows it. The task's record is then updated to name the new version, as if the task had
// started with that version. Task records alone therefore show which versions are in use and which
// versions a node has seen.

// InPlace reports whether a running task gets a new version without being replaced.
func (r *SecretReference) InPlace() bool {
	switch r.GetOnChange() {
	case OnChange_ON_CHANGE_SIGNAL, OnChange_ON_CHANGE_COMMAND, OnChange_ON_CHANGE_NONE:
		return true
	}
	return false
}

// RunsCommand reports whether the task's reload command runs after the file has changed.
func (r *SecretReference) RunsCommand() bool { return r.GetOnChange() == OnChange_ON_CHANGE_COMMAND }

// Refreshed returns the spec of a running task after an in-place refresh. The result is a copy of
// the task's spec (has) in which each secret and config reference takes its version, on_change and
// signal from the wanted spec (want). If nothing differs, Refreshed returns the task's spec itself.
//
// Both specs must come from Resolve, and Changed(want, has) must be false.
func Refreshed(want, has *TaskSpec) *TaskSpec {
	if want == has || !slices.ContainsFunc(want.Files(), func(w *SecretReference) bool { return !sameVersion(w, counterpart(w, has)) }) {
		return has
	}
	next := proto.CloneOf(has)
	for _, w := range want.Files() {
		if r := counterpart(w, next); r != nil {
			r.Version, r.OnChange, r.Signal = w.GetVersion(), w.GetOnChange(), w.GetSignal()
		}
	}
	return next
}

// MayRefresh reports whether a running task's spec (has) may be changed to next without a restart.
// The specs may differ only in their secret and config references, as Refreshed changes them. A
// version may only increase, and only if the reference is updated in place.
func MayRefresh(has, next *TaskSpec) bool {
	if len(has.Files()) != len(next.Files()) || slices.ContainsFunc(next.Files(), func(n *SecretReference) bool {
		old := counterpart(n, has)
		return old == nil || n.GetVersion() < old.GetVersion() || n.GetVersion() != old.GetVersion() && !n.InPlace()
	}) {
		return false
	}
	return proto.Equal(Refreshed(next, has), next)
}

// Behind reports whether any secret or config has a different version in the task's spec (has) than
// in the wanted spec (want).
func Behind(want, has *TaskSpec) bool {
	return want != has && slices.ContainsFunc(want.Files(), func(w *SecretReference) bool { return counterpart(w, has).GetVersion() != w.GetVersion() })
}

// Refreshing reports whether the node still has to give the task the versions of secrets and
// configs that the task's spec names.
func (t *Task) Refreshing() bool { return t.GetStatus().GetRefreshes() < t.GetRefreshes() }

// counterpart returns the reference in the given spec that has the same target as r, or nil if
// there is none. A secret and a config never have the same target.
func counterpart(r *SecretReference, in *TaskSpec) *SecretReference {
	for _, refs := range [][]*SecretReference{in.GetSecrets(), in.GetConfigs()} {
		if i := slices.IndexFunc(refs, func(o *SecretReference) bool { return o.GetTarget() == r.GetTarget() }); i >= 0 {
			return refs[i]
		}
	}
	return nil
}

func sameVersion(a, b *SecretReference) bool {
	return a.GetVersion() == b.GetVersion() && a.GetOnChange() == b.GetOnChange() && a.GetSignal() == b.GetSignal()
}

// VersionSum returns the sum of the version numbers of the task's secrets and configs. Versions
// only increase, so each refresh with a new version changes the sum.
func (t *Task) VersionSum() (sum uint64) {
	for _, r := range t.GetSpec().Files() {
		sum += r.GetVersion()
	}
	return sum
}
