package signer

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hiddeco/sshsig"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/guard"
)

// record is a decoded entry of a verified chain.
type record struct {
	*api.CharterEntry
	pin     guard.Hash
	signers []*api.Signer
	under   *api.CharterRules // the rules that let the signers sign
}

// history decodes a whole chain that guard.Charter.Append has accepted.
func history(chain []*api.SignedEntry) (records []record) {
	var rules *api.CharterRules
	for _, signed := range chain {
		r := record{CharterEntry: guard.EntryOf(signed), pin: guard.Sum(signed.Body)}
		r.under = cmp.Or(rules, r.Rules)
		for _, encoded := range signed.Signatures {
			sig, _ := sshsig.ParseSignature(encoded)
			r.signers = append(r.signers, cmp.Or(guard.Find(r.under.Owners, sig.PublicKey), guard.Find(r.under.Deployers, sig.PublicKey)))
		}
		records, rules = append(records, r), cmp.Or(r.Rules, rules)
	}
	return records
}

// Log says who has signed what, oldest entry first.
func (z *Zone) Log() string { return logOf(history(z.entries)) }

func logOf(records []record) string {
	p := &page{}
	for _, r := range records {
		fmt.Fprintf(p, "Entry %d, %s, pin %s\n", r.Number, warden.FormatTime(time.Unix(0, r.TimeNs)), r.pin)
		p.item(nil, "signed by %s", Names(r.signers...))
		if r.Number == 1 {
			r.under = nil
		}
		if r.Rules != nil {
			p.item(changes(r.under, r.Rules), "set the rules")
		}
		p.lines("remove", r.Remove)
		p.lines("add", r.Add)
	}
	return p.String()
}

func (p *page) lines(verb string, l *api.CharterLines) {
	for _, n := range l.GetNetworks() {
		p.item(nil, "%s network %s", verb, n.Name)
	}
	for _, v := range l.GetValues() {
		p.item(nil, "%s %s", verb, ValueName(v))
	}
	for _, o := range l.GetOrders() {
		p.item(nil, "%s %s", verb, orderName(o))
	}
	for _, v := range l.GetVolumes() {
		p.item(nil, "%s %s", verb, guard.VolumeText(v))
	}
}

func orderName(o *api.OrderLine) string {
	return "order " + guard.HashOf(o.Hash).Short() + " of service " + o.Service
}

// Retired reports whether the owners have replaced this zone key, in the folder's chain or in a
// discarded one.
func (z *Zone) Retired(key *api.ZonePublicKey) bool {
	entries := slices.Clone(z.entries)
	files, _ := os.ReadDir(z.path(discardedDir)) // Most zones have discarded nothing.
	for _, file := range files {
		if entry, err := readEntry(z.path(discardedDir, file.Name())); err == nil {
			entries = append(entries, entry)
		}
	}
	return !proto.Equal(key, z.charter.Rules().GetKey()) && slices.ContainsFunc(entries, func(e *api.SignedEntry) bool { return proto.Equal(guard.EntryOf(e).Rules.GetKey(), key) })
}

// Rotated reports whether the last change of a service is a rotation: after the service's newest
// order, an entry has added a version of a secret or config that replaces the service's tasks.
func (z *Zone) Rotated(service string) bool {
	task := newest(z.charter, service).Spec.GetTask()
	for _, signed := range slices.Backward(z.entries) {
		e := guard.EntryOf(signed)
		if slices.ContainsFunc(e.Add.GetOrders(), func(o *api.OrderLine) bool { return o.Service == service }) {
			break
		}
		for _, v := range e.Add.GetValues() {
			follows := func(r *api.SecretReference) bool { return r.SecretName == v.Name && r.Version == 0 && !r.InPlace() }
			if sameVersion(e.Remove, v) == nil && slices.ContainsFunc(filesOf(task, v.Config), follows) {
				return true
			}
		}
	}
	return false
}

// sameVersion returns the line for the same version as v, or nil. An entry changes the labels of a
// version by removing its line and adding another.
func sameVersion(lines *api.CharterLines, v *api.ValueLine) *api.ValueLine {
	for _, l := range lines.GetValues() {
		if l.Config == v.Config && l.Name == v.Name && l.Version == v.Version {
			return l
		}
	}
	return nil
}

func filesOf(t *api.TaskSpec, config bool) []*api.SecretReference {
	if config {
		return t.GetConfigs()
	}
	return t.GetSecrets()
}

// Describe returns the pin, the rules and the lines of the charter.
func (z *Zone) Describe() string {
	c, p := z.charter, &page{}
	fmt.Fprintf(p, "Zone:    %s\nEntries: %d\nPin:     %s\nRules:\n", c.Zone(), c.Length(), c.Pin())
	for _, r := range fields(c.Rules()) {
		p.item(nil, "%s", r.text)
	}
	if len(c.Networks())+len(c.Values())+len(c.Services())+len(c.Volumes()) > 0 {
		p.WriteString("Lines:\n")
	}
	for _, v := range c.Volumes() {
		p.item(nil, "%s", guard.VolumeText(v))
	}
	for _, n := range c.Networks() {
		parts := []string{"network " + n.Name}
		for _, r := range fields(n)[1:] {
			parts = append(parts, r.text)
		}
		p.item(nil, "%s", strings.Join(parts, ", "))
	}
	for _, v := range c.Values() {
		switch stored, err := z.Value(guard.HashOf(v.Hash)); {
		case err != nil:
			p.item(nil, "%s: %v", ValueName(v), err)
		case v.Config:
			p.item(nil, "%s: %d bytes", ValueName(v), len(stored))
		default:
			p.item(nil, "%s: %s", ValueName(v), sealing(c, stored))
		}
	}
	for _, o := range c.AllOrders() {
		age := "older"
		if o == c.Orders(o.Service)[0] {
			age = "newest"
		}
		if o.Err != nil {
			p.item(nil, "%s: %s, unusable: %s", orderName(o.Line()), age, quote(o.Err.Error()))
		} else {
			p.item(nil, "%s: %s, image %s", orderName(o.Line()), age, quote(o.Spec.Task.Image))
		}
	}
	return p.String()
}
