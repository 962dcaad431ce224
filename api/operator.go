package api

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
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

// Text returns the grant as users type it, such as "deployer:prod,test" or "admin".
func (g *Grant) Text() string {
	if len(g.GetZones()) == 0 {
		return g.GetRole()
	}
	return g.GetRole() + ":" + strings.Join(g.GetZones(), ",")
}

// GrantsText returns the grants as users type them, separated by spaces, or "none".
func GrantsText(grants []*Grant) string {
	var texts []string
	for _, g := range grants {
		texts = append(texts, g.Text())
	}
	return cmp.Or(strings.Join(texts, " "), "none")
}

// SameGrants reports whether two sorted lists of grants are equal.
func SameGrants(a, b []*Grant) bool {
	return slices.EqualFunc(a, b, func(a, b *Grant) bool {
		return a.GetRole() == b.GetRole() && slices.Equal(a.GetZones(), b.GetZones())
	})
}
