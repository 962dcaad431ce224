package keystore

import (
	"encoding/asn1"
	"errors"
)

// These types are the parts of RFC 7292, section 4, that lead to a key's attributes.
type (
	// pfx lacks the optional MAC, which follows AuthSafe. Parsing skips it.
	pfx struct {
		Version  int
		AuthSafe plainContent
	}
	plainContent struct {
		Type asn1.ObjectIdentifier
		Data []byte `asn1:"explicit,tag:0"`
	}
	safeBag struct {
		Type       asn1.ObjectIdentifier
		Value      asn1.RawValue
		Attributes []attribute `asn1:"set"`
	}
	attribute struct {
		Type   asn1.ObjectIdentifier
		Values []asn1.RawValue `asn1:"set"`
	}
)

// userAlias is the attribute friendlyName with the value "user", in UTF-16.
var userAlias = attribute{
	Type:   asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 20},
	Values: []asn1.RawValue{{Tag: asn1.TagBMPString, Bytes: []byte("\x00u\x00s\x00e\x00r")}},
}

// withUserAlias returns a copy of a result of keyStore in which the key has the alias "user".
// PostgreSQL's JDBC driver looks under no other alias, and go-pkcs12 cannot name a key.
//
// The copy has no MAC: the old one would be wrong, and a MAC under a public password protects
// nothing. Java accepts that, but other readers refuse a store without a MAC or with two keys. The
// copy is therefore a file of its own.
func withUserAlias(store []byte) ([]byte, error) {
	var file pfx
	if _, err := asn1.Unmarshal(store, &file); err != nil {
		return nil, err
	}
	var safe struct {
		Certificates asn1.RawValue
		Keys         plainContent
	}
	if _, err := asn1.Unmarshal(file.AuthSafe.Data, &safe); err != nil {
		return nil, err
	}
	var keys struct{ Only safeBag }
	if _, err := asn1.Unmarshal(safe.Keys.Data, &keys); err != nil {
		return nil, err
	}
	keys.Only.Attributes = append(keys.Only.Attributes, userAlias)
	var keysErr, safeErr error
	safe.Keys.Data, keysErr = asn1.Marshal(keys)
	file.AuthSafe.Data, safeErr = asn1.Marshal(safe)
	named, err := asn1.Marshal(file)
	return named, errors.Join(keysErr, safeErr, err)
}
