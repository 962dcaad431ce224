// Package zonehint writes the hints for settings that a zone can allow either for all its services
// or for one protected service. It does not decide what a zone allows.
package zonehint

import (
	"errors"

	"warden"
	"warden/internal/shellword"
)

// Offer says how a zone can allow what it has refused.
type Offer struct {
	Lead  string // the start of the hint, such as "use a volume; or an operator can allow it"
	Flags string // of `zone update`, quoted for a shell; they must also work with --protect
	Zone  string
}

type refusal struct {
	error
	offer Offer
}

func (r refusal) Unwrap() error { return r.error }

// Hint adds the offer to err, as a hint for the whole zone.
func Hint(err error, o Offer) error {
	return warden.Hint(refusal{err, o},
		o.Lead+" for every service of the zone: `wardenctl zone update "+o.Flags+" "+shellword.Quote(o.Zone)+"`")
}

// Narrow limits the offer in err to one service. It returns other errors unchanged.
func Narrow(err error, service string) error {
	r, ok := errors.AsType[refusal](err)
	if !ok {
		return err
	}
	return warden.Hint(err, r.offer.Lead+" for this service alone: `wardenctl zone update --protect "+shellword.Quote(service)+" "+
		r.offer.Flags+" "+shellword.Quote(r.offer.Zone)+"`")
}
