package signer

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/guard"
)

// Show describes all that an entry changes. The text has no control character but the line feed,
// and nothing is cut off. The folder contributes only the earlier contents of configs, by hash.
func (z *Zone) Show(r *guard.Review) string {
	p := &page{}
	fmt.Fprintf(p, "Entry %d of zone %s, pin %s\n", r.Entry.Number, r.Entry.Zone, r.After.Pin())
	if r.Entry.Rules != nil {
		p.item(changes(r.Before.Rules(), r.Entry.Rules), "set the rules")
	}
	p.removals(r)
	for _, n := range r.Entry.Add.GetNetworks() {
		p.item(changes(&api.NetworkLine{Name: n.Name}, n), "add network %s", n.Name)
	}
	for _, v := range r.Entry.Add.GetValues() {
		z.showValue(p, r, v)
	}
	for _, line := range r.Entry.Add.GetOrders() {
		o, earlier := r.After.Order(guard.HashOf(line.Hash)), r.Before.Orders(line.Service)
		switch {
		case len(earlier) == 0:
			p.item(changes(&api.ServiceSpec{Name: o.Service}, o.Spec), "add service %s: order %s", o.Service, o.Hash.Short())
		case earlier[0].Spec == nil:
			p.item(changes(&api.ServiceSpec{}, o.Spec), "replace service %s: order %s, shown in full", o.Service, o.Hash.Short())
		default:
			p.item(changes(earlier[0].Spec, o.Spec), "update service %s: order %s, compared with order %s", o.Service, o.Hash.Short(), earlier[0].Hash.Short())
		}
		for _, use := range line.Uses {
			if r.After.Protects(o.Service) { // In another order, the line has no effect.
				p.item(nil, "leave %s to the owners, for the protected service %s", quote(use), o.Service)
			}
		}
	}
	for _, v := range r.Entry.Add.GetVolumes() {
		p.item(nil, "allow %s", guard.VolumeText(v))
	}
	if len(r.Tally.Signed) > 0 {
		fmt.Fprintf(p, "Signed by %s\n", Names(r.Tally.Signed...))
	}
	return p.String()
}

// page is a list of items, each with a heading and indented details.
type page struct{ strings.Builder }

func (p *page) item(details []string, format string, args ...any) {
	fmt.Fprintf(p, "  "+format+"\n", args...)
	for _, line := range details {
		fmt.Fprintf(p, "    %s\n", line)
	}
}

// changes returns the fields in which two messages differ.
func changes(old, next proto.Message) []string {
	return slices.DeleteFunc(diff(fields(old), fields(next)), func(line string) bool { return line[0] == ' ' })
}

// removals shows the lines that an entry removes. It also shows the older order or version that a
// removal makes the newest one.
func (p *page) removals(r *guard.Review) {
	for _, line := range r.Entry.Remove.GetOrders() {
		o, left := r.Before.Order(guard.HashOf(line.Hash)), r.After.Orders(line.Service)
		switch {
		case r.After.Order(o.Hash) != nil: // The entry adds the order again, as the newest one.
		case len(left) == 0:
			p.item(nil, "remove service %s: order %s", o.Service, o.Hash.Short())
		case o == r.Before.Orders(o.Service)[0]:
			details := changes(o.Spec, left[0].Spec)
			if left[0].Spec == nil {
				details = []string{"THE SPEC THAT TAKES OVER CANNOT BE SHOWN: " + quote(left[0].Err.Error())}
			}
			p.item(details, "remove the newest order %s of service %s: order %s takes its place", o.Hash.Short(), o.Service, left[0].Hash.Short())
		default:
			p.item(nil, "remove the older order %s of service %s", o.Hash.Short(), o.Service)
		}
	}
	for _, v := range r.Entry.Remove.GetValues() {
		if again := sameVersion(r.Entry.Add, v); again != nil {
			value := "A DIFFERENT VALUE"
			if bytes.Equal(again.Hash, v.Hash) {
				value = "the same value"
			}
			p.item(nil, "remove %s: the entry adds it again with %s", ValueName(v), value)
			continue
		}
		rest := "no version remains"
		if newest := r.After.Value(v.Config, v.Name, 0); newest != nil {
			rest = fmt.Sprintf("the newest version is then %d", newest.Version)
		}
		p.item(nil, "remove %s: %s", ValueName(v), rest)
	}
	for _, n := range r.Entry.Remove.GetNetworks() {
		p.item(changes(n, &api.NetworkLine{Name: n.Name}), "remove network %s", n.Name)
	}
	for _, v := range r.Entry.Remove.GetVolumes() {
		p.item(nil, "remove %s", guard.VolumeText(v))
	}
}

func (z *Zone) showValue(p *page, r *guard.Review, v *api.ValueLine) {
	stored, before := r.Values[guard.HashOf(v.Hash)], r.Before.Value(v.Config, v.Name, 0)
	details := diff(fields(settings(before)), fields(settings(v)))
	if !v.Config {
		p.item(details, "add %s: %s", ValueName(v), sealing(r.After, stored))
		return
	}
	earlier, _ := z.Value(guard.HashOf(before.GetHash())) // Without it, all lines are shown as new.
	p.item(append(details, diff(contentRows(earlier), contentRows(stored))...), "add %s: %d bytes", ValueName(v), len(stored))
}

// settings returns a line without the fields that its heading and its content stand for.
func settings(v *api.ValueLine) *api.ValueLine {
	if v != nil {
		v = api.Clone(v)
		v.Config, v.Name, v.Version, v.Hash = false, "", 0, nil
	}
	return v
}

// ValueName names a version, as in "version 2 of secret db-password".
func ValueName(v *api.ValueLine) string {
	return fmt.Sprintf("version %d of %s %s", v.Version, guard.Noun(v.Config), v.Name)
}

// sealing says what the header of a secret's ciphertext claims. Only a node can check the claim.
func sealing(c *guard.Charter, ciphertext []byte) string {
	switch id, size := guard.SealedTo(ciphertext), guard.OpenedSize(ciphertext); id {
	case "":
		return fmt.Sprintf("%d bytes, NOT SEALED", len(ciphertext))
	case guard.KeyID(c.Rules().GetKey()):
		return fmt.Sprintf("%d bytes, sealed to the current zone key", size)
	default:
		return fmt.Sprintf("%d bytes, sealed to zone key %s, which is NOT THE CURRENT KEY", size, id)
	}
}
