package remote

import (
	"context"
	"os"
	"slices"

	"warden"
	"warden/discovery"
)

// places holds what an operator has typed to name the managers.
type places struct {
	sources []*discovery.Source
	// what a context keeps of the sources
	addresses, urls []string
}

func parsePlaces(ctx context.Context, texts []string) (p places, err error) {
	if p.sources, err = discovery.ParseAll(texts, os.Getenv); err != nil {
		return p, err
	}
	for _, s := range p.sources {
		if !s.Fixed() {
			p.urls = append(p.urls, s.Portable())
			continue
		}
		found, err := s.Find(ctx)
		if err != nil {
			return p, err
		}
		p.addresses = append(p.addresses, found...)
	}
	if n := len(p.addresses) + len(p.urls); n == 0 || n > AddressesMax {
		return p, warden.Errorf(warden.CodeUsage, "logging in", "give 1 to %d addresses", AddressesMax)
	}
	return p, nil
}

// failuresShown limits the failures of discovered addresses that an error lists.
const failuresShown = 5

// discover runs the race for the addresses that the URLs yield, except for those that were tried.
func (r *race) discover(ctx context.Context, urls, tried []string) (*link, []error) {
	sources, err := discovery.ParseAll(urls, os.Getenv)
	if err != nil {
		return nil, []error{err}
	}
	addresses, unfound := discovery.FindAll(ctx, sources)
	l, failures := r.run(ctx, slices.DeleteFunc(addresses, func(a string) bool { return slices.Contains(tried, a) }))
	if !refused(failures) {
		failures = failures[:min(len(failures), failuresShown)]
	}
	// A back end that refuses its credentials has not refused the operator's key.
	for _, err := range unfound {
		failures = append(failures, warden.Recode(warden.CodeUnavailable, "", err))
	}
	return l, failures
}
