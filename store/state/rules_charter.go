package state

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// The store keeps the entries and specs of a guarded zone as bytes. Package control checks their
// signatures. Nodes and signers check them again, and rely on no rule in this file.

// CharterEntryID returns the ID of the record that holds an entry of a zone's chain.
func CharterEntryID(zone string, number uint64) string {
	return fmt.Sprintf("%s/entry/%d", zone, number)
}

// CharterSpecID returns the ID of the record that holds the spec with this hash.
func CharterSpecID(zone string, hash []byte) string { return fmt.Sprintf("%s/spec/%x", zone, hash) }

// CharterSpec returns the encoded spec with this hash, or nil.
func (v *View) CharterSpec(zone string, hash []byte) []byte {
	return get[*api.CharterItem](v, api.Kind_KIND_CHARTER_ITEM, CharterSpecID(zone, hash)).GetData()
}

// CharterSpecs returns the records of a zone's specs.
func (v *View) CharterSpecs(zone string) []*api.CharterItem {
	return slices.Collect(withPrefix[*api.CharterItem](v.txn(), api.Kind_KIND_CHARTER_ITEM, CharterSpecID(zone, nil)))
}

// CharterEntry returns an entry of a zone's chain, or nil.
func (v *View) CharterEntry(zone string, number uint64) *api.SignedEntry {
	item := get[*api.CharterItem](v, api.Kind_KIND_CHARTER_ITEM, CharterEntryID(zone, number))
	if item == nil {
		return nil
	}
	return &api.SignedEntry{Body: item.Data, Signatures: item.Signatures}
}

// CharterEntryStoredNs returns the command time at which an entry of a zone's chain was stored, or
// 0.
func (v *View) CharterEntryStoredNs(zone string, number uint64) int64 {
	return get[*api.CharterItem](v, api.Kind_KIND_CHARTER_ITEM, CharterEntryID(zone, number)).GetMeta().GetCreatedNs()
}

// CharterPart returns the entries after a number, and those of the wanted specs that the state has.
// The part ends with the item that takes it past bytesMax.
func (v *View) CharterPart(zone string, after uint64, specs [][]byte, bytesMax int) *api.CharterPart {
	part := &api.CharterPart{}
	for ; bytesMax > 0; after++ {
		entry := v.CharterEntry(zone, after+1)
		if entry == nil {
			break
		}
		part.Entries, bytesMax = append(part.Entries, entry), bytesMax-proto.Size(entry)
	}
	for _, hash := range specs {
		if spec := v.CharterSpec(zone, hash); spec != nil && bytesMax > 0 {
			part.Specs, bytesMax = append(part.Specs, spec), bytesMax-len(spec)
		}
	}
	return part
}

func ruleCharterItem(x *tx, old, next *api.CharterItem) error {
	zone, hash := next.GetZone(), sha256.Sum256(next.GetData())
	switch {
	case old != nil:
		return invalid("an item of a charter never changes")
	case x.zoneNamed(zone).GetGuard() == nil:
		return invalid("zone %s is not guarded", warden.Clip(zone))
	case next.GetId() != CharterSpecID(zone, hash[:]) && !strings.HasPrefix(next.GetId(), zone+"/entry/"):
		return invalid("the ID does not fit the item")
	}
	return nil
}

// ruleGuard checks the head of a zone's chain. If the head changes and its length does not grow, a
// new chain starts, and ruleGuard removes the old chain's items.
func ruleGuard(x *tx, old, next *api.Zone) error {
	was, head := old.GetGuard(), next.GetGuard()
	switch {
	case x.version() < warden.GuardVersion || proto.Equal(was, head):
		return nil
	case head == nil:
		return invalid("a guarded zone stays guarded")
	case next.GetName() == warden.DefaultZone:
		return invalid("zone %s cannot be guarded, because hosts join that zone by default", warden.DefaultZone)
	case was == nil:
		if err := inUse(zoneUsers(x, next.GetName(), false)); err != nil {
			return warden.Hint(err, "guard a new or empty zone: managers have already had access to everything in this zone")
		}
	case head.GetLength() <= was.GetLength():
		removeCharter(x, next.GetName())
	}
	x.after = append(x.after, func(x *tx) error {
		newest := as[*api.CharterItem](x.find(api.Kind_KIND_CHARTER_ITEM, CharterEntryID(next.GetName(), head.GetLength())))
		if pin := sha256.Sum256(newest.GetData()); newest == nil || string(pin[:]) != string(head.GetPin()) {
			return refusePut(api.Kind_KIND_ZONE, next.GetId(), invalid("the zone's pin is not the hash of its newest entry"))
		}
		return nil
	})
	return nil
}

func removeCharter(x *tx, zone string) {
	for item := range withPrefix[*api.CharterItem](x.txn, api.Kind_KIND_CHARTER_ITEM, zone+"/") {
		x.remove(api.Kind_KIND_CHARTER_ITEM, item)
	}
}

// continuesChain reports whether a guarded zone is unchanged, except that its chain may have grown.
func continuesChain(old, next *api.Zone) bool {
	if old.GetGuard() == nil || next == nil {
		return false
	}
	sameHead := proto.Equal(old.Guard, next.Guard)
	grows := next.Guard.GetLength() > old.Guard.GetLength()
	if !sameHead && !grows {
		return false
	}
	return frozen(old, next, func(c *api.Zone) { c.Guard = old.Guard }) == nil
}
