// Package dockerspec translates between the objects of Docker's API and Warden's records. It is
// pure. Docker's API and `wardenctl stack deploy` both use it, so they give one spec one meaning.
//
// A Parse function reads what a client asks for. It never drops a field that would change what runs
// or what is protected: it refuses the field by its name. A Format function shows a record, and
// Parse reads the result back without a change.
package dockerspec

import (
	"strings"

	"warden"
	"warden/api"
)

// Labels with a meaning for Warden or for Docker's clients.
const (
	ZoneLabel  = "warden.zone"  // the zone of a service
	ZonesLabel = "warden.zones" // the zones of a network, secret or config, with commas
	StackLabel = api.StackLabel

	// These labels of a service stand for --exclusive, --exclusive-lease and --shared-writes.
	ExclusiveLabel      = "warden.exclusive"
	ExclusiveLeaseLabel = "warden.exclusive-lease"
	SharedWritesLabel   = "warden.shared-writes"
)

// Finding is a warning or a refusal about one field of a Docker spec.
type Finding struct {
	// Field is the field's path in the JSON of the spec, such as
	// "TaskTemplate.ContainerSpec.Mounts[0].VolumeOptions.DriverConfig".
	Field string
	Text  string // what is wrong, without the field's name
	Hint  string // what to do instead
	// Refusal is false for a warning.
	Refusal bool
}

func (f Finding) String() string {
	if f.Hint == "" {
		return f.Field + ": " + f.Text
	}
	return f.Field + ": " + f.Text + "; " + f.Hint
}

// Findings holds all findings about a spec.
type Findings []Finding

func (all *Findings) refuse(field, text, hint string) {
	*all = append(*all, Finding{Field: field, Text: text, Hint: hint, Refusal: true})
}

// Err returns an error with CodeInvalid that lists all refusals, or nil if there is none.
func (all Findings) Err(op string) error {
	var refusals []string
	for _, f := range all {
		if f.Refusal {
			refusals = append(refusals, f.String())
		}
	}
	if len(refusals) == 0 {
		return nil
	}
	return warden.Errorf(warden.CodeInvalid, op, "%s", strings.Join(refusals, "\n"))
}

// Warnings returns the texts of the warnings.
func (all Findings) Warnings() (texts []string) {
	for _, f := range all {
		if !f.Refusal {
			texts = append(texts, f.String())
		}
	}
	return texts
}

// Options holds what a Parse function needs besides the spec.
type Options struct {
	// Zone is the zone of a new object whose labels name none. If it is empty too, the object gets
	// the default zone.
	Zone string
}
