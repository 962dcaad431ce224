package lookup

import (
	"warden"
)

// CheckLabels refuses labels that are invalid or too many.
func CheckLabels(op string, labels map[string]string) error {
	err := warden.CheckLabels("labels", labels)
	if len(labels) > warden.LabelsMax {
		return warden.Wrap(op, err)
	}
	return warden.Recode(warden.CodeInvalid, op, err)
}

// NoZone returns the error for a zone that does not exist.
func NoZone(op, name string) error {
	return warden.Hint(warden.Errorf(warden.CodeNotFound, op, "there is no zone %q", name),
		"create it first with `wardenctl zone create`, or see `wardenctl zone ls`")
}
