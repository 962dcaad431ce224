package lookup

import (
	"strings"

	"warden"
	"warden/api"
	"warden/control/internal/needs"
	"warden/store"
)

// CheckCase refuses the valid name of a new service, network, secret or config if older managers
// would refuse its capitals, or if an existing name differs from it only in case. Errors:
// CodeUnsupported, CodeExists.
func CheckCase(v *store.View, op string, kind api.Kind, name string) error {
	if name != strings.ToLower(name) && v.ApplyVersion() < warden.CapitalsVersion {
		return needs.Upgrade(op, "older managers do not support capitals in the name of a %s", store.Noun(kind))
	}
	return warden.Wrap(op, v.CheckCase(kind, name))
}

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
