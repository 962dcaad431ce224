package warden

import "strings"

const (
	serviceKey     = "service"
	serviceLabel   = "service.labels."
	containerLabel = "container.labels."

	affinityHint = "write service==NAME, service.labels.KEY==VALUE or container.labels.KEY==VALUE"
)

// Affinity selects the tasks that another task wants to share a node with, or wants to avoid. It
// selects either the tasks of a service or the tasks with a label. Affinity values are comparable.
type Affinity struct{ key, value string }

// CutAffinity splits KEY==VALUE without validating it, and trims spaces around the key and the
// value. A malformed affinity matches no tasks. Code that applies commands uses it instead of
// ParseAffinity, because replicas of all versions must agree, and the set of printable characters
// differs between Unicode versions. Pure.
func CutAffinity(s string) Affinity {
	key, value, _ := strings.Cut(s, "==")
	return Affinity{strings.Trim(key, " "), strings.Trim(value, " ")}
}

// ParseAffinity parses and validates an affinity that an operator has written. It is the inverse of
// String. Errors: CodeInvalid. Pure.
func ParseAffinity(s string) (Affinity, error) {
	a := CutAffinity(s)
	refuse := func(format string) (Affinity, error) {
		return Affinity{}, Hint(Errorf(CodeInvalid, "parsing affinity", format, Clip(s)), affinityHint)
	}
	switch is := strings.Contains(s, "=="); {
	case !is && strings.Contains(s, "!="):
		return Affinity{}, Hint(Errorf(CodeInvalid, "parsing affinity", "%q has the operator !=", Clip(s)), "use --anti-affinity with ==")
	case !is:
		return refuse("%q has no operator ==")
	case len(s) > ConstraintMax:
		return refuse("%q is too long")
	case a.value == "" || !Printable(a.value):
		return refuse("%q has no printable value")
	case a.key == serviceKey:
		if err := CheckNameAnyCase("service", a.value); err != nil {
			return Affinity{}, err
		}
		return a, nil
	}
	name, ok := strings.CutPrefix(a.key, serviceLabel)
	if !ok {
		name, ok = strings.CutPrefix(a.key, containerLabel)
	}
	if !ok || name == "" || len(name) > LabelKeyMax || strings.Contains(name, " ") || !Printable(name) {
		return refuse("%q has an unknown key")
	}
	return a, nil
}

// String returns the canonical form of the affinity. It is the inverse of ParseAffinity.
func (a Affinity) String() string { return a.key + "==" + a.value }

// Names reports whether the affinity matches a task. service and labels are the name and the labels
// of the task's service, and own holds the task's container labels. Pure.
func (a Affinity) Names(service string, labels, own map[string]string) bool {
	if a.key == serviceKey {
		return a.value == service
	}
	name, ok := strings.CutPrefix(a.key, serviceLabel)
	if !ok {
		labels = own
		if name, ok = strings.CutPrefix(a.key, containerLabel); !ok {
			return false
		}
	}
	v, ok := labels[name]
	return ok && v == a.value
}
