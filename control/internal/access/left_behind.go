package access

import (
	"slices"

	"warden/api"
	"warden/internal/namelist"
	"warden/store"
)

// leftBehindMax bounds the services that the removal of an operator names.
const leftBehindMax = 1000

// leftBehind returns a warning that names the services which a removed operator has created or last
// changed, or nil. A call that is repeated after a lost reply finds no record, and passes nil for
// the operator. The warning then covers all removed operators. Pure.
func leftBehind(v *store.View, o *api.Operator) []string {
	who, wrote := o.GetName(), func(author string) bool { return author == o.GetId() }
	if o == nil {
		who = "a removed operator"
		wrote = func(author string) bool { return api.OtherOperator(author, "") && v.Operator(author) == nil }
	}
	var names []string
	for _, s := range v.Services() {
		if wrote(s.Author) || wrote(s.ChangedBy) || wrote(s.TaskChangedBy) {
			names = append(names, s.Spec.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return []string{who + " created or last changed these services, which keep running and keep getting secrets: " +
		namelist.Some(names, leftBehindMax) + ". Check each with `wardenctl service inspect --pretty NAME`"}
}
