package guard

import (
	"cmp"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// Review is what a proposal would do. Everything in a Review comes from the bytes that get signed.
type Review struct {
	Entry *api.CharterEntry
	Tally Tally
	// After is the charter with the entry. It counts only if Tally is complete.
	Before, After *Charter
	// Values holds the ciphertexts and contents of the added versions.
	Values map[Hash][]byte
}

// Review checks a proposal that may still lack signatures. The proposal must have the bytes of each
// order and value that it adds, so that a signer can see them. Each added order must be able to
// run. Errors: those of Append, CodeNotFound, CodeDenied.
func (c *Charter) Review(p *api.Proposal) (*Review, error) {
	r := &Review{Before: c, After: c.Clone(), Values: map[Hash][]byte{}}
	var err error
	r.Entry, r.Tally, err = r.After.append(p.GetEntry(), false)
	if err != nil {
		return nil, err
	}
	for _, spec := range p.GetSpecs() {
		if err := r.After.AddSpec(spec); err != nil {
			return nil, err
		}
	}
	for _, line := range r.Entry.Add.GetOrders() {
		if err := r.After.CheckRunnable(r.After.Order(HashOf(line.Hash))); err != nil {
			return nil, warden.Wrap("service "+line.Service, err)
		}
	}
	// The first entry of a new chain takes over what the owners had signed before.
	if protected, _ := c.Concerns(r.Entry); protected && c.Length() > 0 {
		if err := r.checkUsesFree(); err != nil {
			return nil, err
		}
	}
	given := map[Hash][]byte{}
	for _, value := range p.GetValues() {
		given[Sum(value)] = value
	}
	for _, line := range r.Entry.Add.GetValues() {
		value, found := given[HashOf(line.Hash)]
		if !found {
			return nil, invalid("the proposal lacks the value of %s %s", Noun(line.Config), line.Name)
		}
		r.Values[HashOf(line.Hash)] = value
	}
	return r, nil
}

// CheckRunnable refuses an order that breaks the rules, or that needs something unlisted.
func (c *Charter) CheckRunnable(o *Order) error {
	if o.Err != nil {
		return o.Err
	}
	if err := cmp.Or(c.CheckReferences(o.Spec.Task), c.checkUses(o)); err != nil {
		return err
	}
	if api.RefusesHostNetwork(warden.ApplyVersion, c.rules, o.Service, o.Spec.Task) {
		return api.HostNetworkRefusal(c.zone, c.rules, o.Service)
	}
	if err := taskspec.RefuseGuardedAudiences(o.Spec.Task.GetIdentity().GetAudiences()); err != nil {
		return err
	}
	return c.rules.TaskPolicy.HintFor(o.Service, c.rules.TaskPolicy.For(o.Service).Check(o.Spec.Task, nil))
}
