package api

import (
	"bytes"
	"slices"
)

// Key returns the operator's key with the ID, or nil.
func (o *Operator) Key(id string) *OperatorKey {
	if i := slices.IndexFunc(o.GetKeys(), func(k *OperatorKey) bool { return k.GetId() == id }); i >= 0 {
		return o.Keys[i]
	}
	return nil
}

// HasSubject reports whether the subject, in canonical form, is bound to the operator.
func (o *Operator) HasSubject(subject string) bool { return slices.Contains(o.GetSubjects(), subject) }

// Zones returns the zones that the operator's grants name, sorted and distinct.
func (o *Operator) Zones() []string {
	var zones []string
	for _, g := range o.GetGrants() {
		zones = append(zones, g.GetZones()...)
	}
	slices.Sort(zones)
	return slices.Compact(zones)
}

// Accepts reports whether hash belongs to the current key or to the next key. It does not check the
// expiry.
func (k *OperatorKey) Accepts(hash []byte) bool {
	return len(hash) > 0 && (bytes.Equal(k.GetHash(), hash) || bytes.Equal(k.GetNextHash(), hash))
}

// Hashes returns the hashes of the current key, the next key and the replaced keys.
func (k *OperatorKey) Hashes() [][]byte {
	hashes := append([][]byte{k.GetHash()}, k.GetReplaced()...)
	if len(k.GetNextHash()) > 0 {
		hashes = append(hashes, k.GetNextHash())
	}
	return hashes
}
