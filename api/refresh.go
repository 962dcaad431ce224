package api

import (
	"slices"

	"google.golang.org/protobuf/proto"
)

// A running task gets new versions of some secrets and configs in place, as their references say. Its record then names the version that it
// has, as if it had started with that: whoever asks which versions are in use, or which a node has seen, looks at tasks alone.

// InPlace reports whether a running task gets a new version without being replaced.
func (r *SecretReference) InPlace() bool {
	return r.GetOnChange() == OnChange_ON_CHANGE_SIGNAL || r.GetOnChange() == OnChange_ON_CHANGE_NONE
}

// Refreshed returns the spec of a task once it has, without being replaced, the secrets and configs that want names, and does with their next versions
// what want says; has itself where that is the same. Both are resolved, and has is not Changed from want. Pure.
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

// MayRefresh reports whether a running task's spec can become next: only secrets and configs that are replaced in place have other versions, newer
// ones. Pure.
func MayRefresh(has, next *TaskSpec) bool {
	if len(has.Files()) != len(next.Files()) || slices.ContainsFunc(next.Files(), func(n *SecretReference) bool {
		old := counterpart(n, has)
		return old == nil || n.GetVersion() < old.GetVersion() || n.GetVersion() != old.GetVersion() && !n.InPlace()
	}) {
		return false
	}
	return proto.Equal(Refreshed(next, has), next)
}

// Behind reports whether the task has another version of a secret or config than want names. Pure.
func Behind(want, has *TaskSpec) bool {
	return want != has && slices.ContainsFunc(want.Files(), func(w *SecretReference) bool { return counterpart(w, has).GetVersion() != w.GetVersion() })
}

// Refreshing reports whether the task's node has yet to give it the versions that its spec names.
func (t *Task) Refreshing() bool { return t.GetStatus().GetRefreshes() < t.GetRefreshes() }

// counterpart returns the reference of the spec to what is in the place of r; nil where nothing is. Targets of secrets and of configs are never the same.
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
