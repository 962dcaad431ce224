package warden

import "strings"

const (
	serviceKey     = "service"
	serviceLabel   = "service.labels."
	containerLabel = "container.labels."

	affinityHint = "write service==NAME, service.labels.KEY==VALUE or container.labels.KEY==VALUE"
)

// Affinity names tasks that others want to be with on a node, or not: those of a service, or those with a label. Comparable.
type Affinity struct{ key, value string }

// CutAffinity reads KEY==VALUE unchecked; spaces around key and value do not count. What is no affinity names no tasks. It is for the apply, in which all
// versions have to agree: what is printable differs between versions of Unicode. Pure.
func CutAffinity(s string) Affinity {
	key, value, _ := strings.Cut(s, "==")
	return Affinity{strings.Trim(key, " "), strings.Trim(value, " ")}
}

// ParseAffinity is CutAffinity for what operators write. Errors: CodeInvalid. Inverse of String. Pure.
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
		if err := CheckName("service", a.value); err != nil {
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

// String returns the one spelling of the affinity. Inverse of ParseAffinity.
func (a Affinity) String() string { return a.key + "==" + a.value }

// Names reports whether it means the tasks of a service with the name and labels, which have labels of their own. Pure.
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
