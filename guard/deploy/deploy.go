// Package deploy turns a signer's changes of services, secrets, configs and networks into one entry
// of a guarded zone's chain. The caller collects the changes in an [Edit], has the managers [Try]
// them, signs the draft, and then makes the ordinary calls. Package signer signs and stores
// entries.
//
// Invariant: each line that an Edit adds comes from the caller, the signer's folder or a registry.
// A manager can only refuse a change, and choose which outdated lines an entry also removes.
package deploy

import (
	"cmp"
	"slices"

	"warden"
	"warden/api"
	"warden/guard"
)

// Zone is a guarded zone as the signer's folder has it.
type Zone interface {
	Charter() *guard.Charter
	// Value returns the ciphertext of a listed secret, or the content of a listed config.
	Value(guard.Hash) ([]byte, error)
}

// Edit collects the changes of one entry. An Edit changes each object at most once. A change that
// the charter already has adds nothing, so an interrupted command can be repeated.
type Edit struct {
	zone    Zone
	charter *guard.Charter
	draft   *guard.Draft
	memory  Memory

	orders  map[string]*guard.Order // the new newest orders, by service
	values  map[object]*Value       // the new newest versions
	removed []removal
}

// object names a service, a secret, a config or a network.
type object struct {
	kind api.Kind
	name string
}

func (o object) String() string { return noun(o.kind) + " " + warden.Clip(o.name) }

func noun(kind api.Kind) string {
	switch kind {
	case api.Kind_KIND_SERVICE:
		return "service"
	case api.Kind_KIND_NETWORK:
		return "network"
	}
	return guard.Noun(kind == api.Kind_KIND_CONFIG)
}

// valueObject returns the object of a secret or config.
func valueObject(config bool, name string) object {
	if config {
		return object{api.Kind_KIND_CONFIG, name}
	}
	return object{api.Kind_KIND_SECRET, name}
}

// New starts the next entry of a zone.
func New(zone Zone, memory Memory) *Edit {
	c := zone.Charter()
	return &Edit{zone: zone, charter: c, draft: c.Draft(), memory: memory, orders: map[string]*guard.Order{}, values: map[object]*Value{}}
}

// Charter returns the charter as it was before the Edit.
func (e *Edit) Charter() *guard.Charter { return e.charter }

// Draft returns the entry to sign.
func (e *Edit) Draft() *guard.Draft { return e.draft }

// Lists reports whether the charter lists a service, secret, config or network with this exact
// name.
func Lists(c *guard.Charter, kind api.Kind, name string) bool {
	switch kind {
	case api.Kind_KIND_SERVICE:
		return len(c.Orders(name)) > 0
	case api.Kind_KIND_NETWORK:
		return c.Network(name) != nil
	}
	return c.Value(kind == api.Kind_KIND_CONFIG, name, 0) != nil
}

// exists refuses to create an object that the charter lists with other settings.
func (e *Edit) exists(o object, hint string) error {
	return warden.Hint(warden.Errorf(warden.CodeExists, "creating "+o.String(), "the charter of zone %s lists a %s with this name", e.charter.Zone(), noun(o.kind)),
		hint+"; if the cluster lacks the "+noun(o.kind)+", run `wardenctl zone push "+e.charter.Zone()+"`")
}

// checkZones refuses a new object that names any zone but the guarded one.
func (e *Edit) checkZones(o object, zones []string) error {
	zone := e.charter.Zone()
	if i := slices.IndexFunc(zones, func(z string) bool { return z != zone }); i >= 0 {
		return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "%s cannot be in zone %s as well as in the guarded zone %s", o, cmp.Or(warden.Clip(zones[i]), `""`), zone),
			"create a separate "+noun(o.kind)+" for the other zone")
	}
	return nil
}
