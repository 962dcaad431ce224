package guard

import (
	"cmp"
	"fmt"
	"net/netip"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// Append checks an entry and applies it. After an error, the charter is unchanged. The cost depends
// on the size of the entry and on the orders of protected services, and not on the rest of the
// charter.
//
// Errors: CodeConflict if the entry does not continue the chain, CodeUnauthentic for a wrong or
// missing signature, CodeUnsupported if a signer has signed something that this build does not
// know, CodeWrongZone, CodeInvalid, CodeTooLarge.
func (c *Charter) Append(signed *api.SignedEntry) error {
	_, _, err := c.append(signed, true)
	return err
}

// Take appends the entries of a part, and then adds its specs. After an error, the charter has the
// items before the refused one.
func (c *Charter) Take(part *api.CharterPart) error {
	for _, entry := range part.GetEntries() {
		if err := c.Append(entry); err != nil {
			return err
		}
	}
	for _, spec := range part.GetSpecs() {
		if err := c.AddSpec(spec); err != nil {
			return err
		}
	}
	return nil
}

// append is like Append. Unless complete is set, the entry may still lack signatures.
func (c *Charter) append(signed *api.SignedEntry, complete bool) (_ *api.CharterEntry, _ Tally, err error) {
	defer func() {
		if err != nil {
			err = warden.Wrap(fmt.Sprintf("checking entry %d of zone %s", c.Length()+1, c.zone), err)
		}
	}()
	entry, err := c.parse(signed)
	if err != nil {
		return nil, Tally{}, err
	}
	rules, need := c.needs(entry)
	tally, err := count(signed, rules, need)
	if err != nil {
		return nil, Tally{}, err
	}
	// This build cannot know who must sign an unknown line, so one signer's word is enough to
	// report that the build is too old.
	if len(tally.Signed) > 0 || !complete {
		if err := checkKnown(entry); err != nil {
			return nil, Tally{}, err
		}
	}
	if complete && !tally.Complete() {
		return nil, Tally{}, unauthentic("%s must sign the entry", tally.Lacks())
	}
	if entry.Rules != nil {
		if err := cmp.Or(checkRules(entry.Rules), c.checkProtection(entry.Rules.TaskPolicy)); err != nil {
			return nil, Tally{}, err
		}
	}
	if err := c.changeLines(entry); err != nil {
		return nil, Tally{}, err
	}
	c.rules = cmp.Or(entry.Rules, c.rules)
	c.pins = append(c.pins, Sum(signed.GetBody()))
	c.chainBytes += proto.Size(signed)
	return entry, tally, nil
}

// parse decodes an entry, and checks that the entry is the next one of the chain.
func (c *Charter) parse(signed *api.SignedEntry) (*api.CharterEntry, error) {
	entry := &api.CharterEntry{}
	switch size := proto.Size(signed); {
	case size > EntryBytesMax:
		return nil, tooLarge("the entry has %d bytes; the limit is %d", size, EntryBytesMax)
	case c.chainBytes+size > ChainBytesMax:
		return nil, tooLarge("the chain would exceed its limit of %d MiB", ChainBytesMax>>20)
	case len(signed.ProtoReflect().GetUnknown()) > 0, proto.Unmarshal(signed.GetBody(), entry) != nil, len(entry.Previous) != len(Hash{}):
		return nil, invalid("the entry is malformed")
	case entry.Zone != c.zone:
		return nil, warden.Errorf(warden.CodeWrongZone, "", "the entry is for zone %q", warden.Clip(entry.Zone))
	case entry.Number != c.Length()+1:
		return nil, warden.Errorf(warden.CodeConflict, "", "the entry has the number %d", entry.Number)
	case entry.Number > 1 && HashOf(entry.Previous) != c.Pin():
		return nil, warden.Errorf(warden.CodeConflict, "", "the entry belongs to another branch of the chain")
	case entry.Number == 1 && entry.Rules == nil:
		return nil, invalid("the first entry names no owners")
	}
	return entry, nil
}

// needs returns the rules that say who may sign the entry, and how many must sign. Owners sign new
// rules and the lines about protected services. Deployers sign all other lines.
func (c *Charter) needs(entry *api.CharterEntry) (rules *api.CharterRules, need Tally) {
	// The first entry is trusted because of a pin, so one of the owners that it names is enough.
	if c.rules == nil {
		return entry.Rules, Tally{Owners: 1}
	}
	owners, deployers := int(c.rules.Owners.Threshold), int(c.rules.Deployers.Threshold)
	hasProtectedLines, hasOtherLines := c.Concerns(entry)
	changesRules := entry.Rules != nil
	switch {
	case hasProtectedLines && hasOtherLines:
		return c.rules, Tally{Owners: owners, Deployers: deployers}
	case hasProtectedLines:
		return c.rules, Tally{Owners: owners}
	case changesRules && hasLines(entry):
		return c.rules, Tally{Owners: owners, Deployers: deployers}
	case changesRules:
		return c.rules, Tally{Owners: owners}
	}
	// The entry has only ordinary lines, or is empty.
	return c.rules, Tally{Deployers: deployers}
}

// hasLines reports whether the entry adds or removes a line, even one that this build does not
// know.
func hasLines(entry *api.CharterEntry) bool {
	return proto.Size(entry.Add)+proto.Size(entry.Remove) > 0
}

func checkRules(r *api.CharterRules) error {
	if err := cmp.Or(checkSigners("owner", r.Owners), checkSigners("deployer", r.Deployers), checkPublicKey(r.Key), r.TaskPolicy.Values().Valid()); err != nil {
		return err
	}
	if err := taskspec.RefuseGuardedAudiences(r.TaskPolicy.GetAudiences()); err != nil {
		return err
	}
	if err := cmp.Or(r.TaskPolicy.CheckLogDestinations(), r.TaskPolicy.CheckEgress()); err != nil {
		return err
	}
	if r.TaskPolicy.GetReadApi() {
		return invalid("a guarded zone has no read-only API, because a manager could feed a proxy false labels there")
	}
	if n := len(r.AddressPools); n == 0 || n > warden.AddressPoolsMax {
		return invalid("the charter has %d address pools, but it needs between 1 and %d", n, warden.AddressPoolsMax)
	}
	for _, pool := range r.AddressPools {
		if err := checkPrefix("address pool", pool); err != nil {
			return err
		}
	}
	for _, p := range r.HostPorts {
		if p.Protocol == api.Protocol_PROTOCOL_UNSPECIFIED || p.Port == 0 || p.Port > 65535 {
			return invalid("host port %d is out of range or has no protocol", p.Port)
		}
	}
	return nil
}

func checkPrefix(what, text string) error {
	if p, err := netip.ParsePrefix(text); err != nil || !p.Addr().Is4() || p != p.Masked() {
		return invalid("%s %q is not an IPv4 prefix such as 10.20.0.0/16", what, warden.Clip(text))
	}
	return nil
}

// EntryOf decodes the body of an entry, and verifies nothing. Trust the result only if
// Charter.Append accepts the entry.
func EntryOf(signed *api.SignedEntry) *api.CharterEntry {
	entry := &api.CharterEntry{}
	_ = proto.Unmarshal(signed.GetBody(), entry) // Append refuses a malformed entry.
	return entry
}
