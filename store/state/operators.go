package state

import (
	"bytes"
	"encoding/hex"
	"slices"

	"warden/api"
)

// Operator returns the operator with the ID.
func (v *View) Operator(id string) *api.Operator {
	return get[*api.Operator](v, api.Kind_KIND_OPERATOR, id)
}

// OperatorByName returns the operator with the name.
func (v *View) OperatorByName(name string) *api.Operator {
	return first[*api.Operator](v.txn(), api.Kind_KIND_OPERATOR, byName, name)
}

// Operators returns all operators.
func (v *View) Operators() []*api.Operator { return all[*api.Operator](v, api.Kind_KIND_OPERATOR) }

// OperatorByKey returns the operator and the key whose current, next or replaced hash is hash.
// Both are nil if there is none. The caller must still check the expiry and OperatorKey.Accepts.
func (v *View) OperatorByKey(hash []byte) (*api.Operator, *api.OperatorKey) {
	o := first[*api.Operator](v.txn(), api.Kind_KIND_OPERATOR, byKey, hex.EncodeToString(hash))
	for _, k := range o.GetKeys() {
		if slices.ContainsFunc(k.Hashes(), func(h []byte) bool { return bytes.Equal(h, hash) }) {
			return o, k
		}
	}
	return nil, nil
}

// OperatorBySubject returns the operator to whom the subject, in canonical form, is bound.
func (v *View) OperatorBySubject(subject string) *api.Operator {
	return first[*api.Operator](v.txn(), api.Kind_KIND_OPERATOR, bySubject, subject)
}

// operatorKeys returns all key hashes of the operator in hexadecimal.
func operatorKeys(o *api.Operator) []string {
	var hashes [][]byte
	for _, k := range o.GetKeys() {
		hashes = append(hashes, k.Hashes()...)
	}
	return hashKeys(hashes...)
}
