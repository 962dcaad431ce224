package ca

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
	"time"

	"warden"
)

// crypto/x509 enforces name constraints on DNS names, mail addresses, IP addresses and URIs. It
// refuses a critical constraint on any other form of name as unhandled, and ignores one that is not
// critical. This file enforces the other forms by RFC 5280 §4.2.1.10.

var (
	subjectAltNameOID  = asn1.ObjectIdentifier{2, 5, 29, 17}
	nameConstraintsOID = asn1.ObjectIdentifier{2, 5, 29, 30}
)

// Tags of a GeneralName (RFC 5280 §4.2.1.6).
const (
	tagMail      = 1
	tagDNS       = 2
	tagDirectory = 4
	tagURI       = 6
	tagIP        = 7
)

type subtree struct{ Base asn1.RawValue }

type nameConstraints struct {
	Permitted []subtree `asn1:"optional,tag:0"`
	Excluded  []subtree `asn1:"optional,tag:1"`
}

// HasOtherConstraints reports whether the CA has a critical name constraint on directory names or
// another rare form of name. Nodes before release 0.3 refuse a chain with such a CA.
func HasOtherConstraints(c *x509.Certificate) bool {
	return slices.ContainsFunc(c.UnhandledCriticalExtensions, nameConstraintsOID.Equal)
}

// verifyUnder returns nil if a path leads from the leaf through some of the intermediates to the
// anchor. If strict is set, it also enforces non-critical constraints on directory names, as
// OpenSSL does. Nodes do not verify strictly, because earlier versions ignored such constraints,
// and a running cluster may violate them.
func verifyUnder(leaf *x509.Certificate, intermediates []*x509.Certificate, anchor *x509.Certificate, at time.Time, strict bool) error {
	// Every role has this usage. The function profile checks the other usages.
	return verifyFor(x509.ExtKeyUsageClientAuth, leaf, intermediates, anchor, at, strict)
}

// verifyFor is like verifyUnder, but the path must allow the given usage.
func verifyFor(usage x509.ExtKeyUsage, leaf *x509.Certificate, intermediates []*x509.Certificate, anchor *x509.Certificate,
	at time.Time, strict bool) error {
	strict = strict || HasOtherConstraints(anchor) || slices.ContainsFunc(intermediates, HasOtherConstraints)
	paths, err := leaf.Verify(x509.VerifyOptions{
		Roots:         poolOf(anchor),
		Intermediates: poolOf(intermediates...),
		KeyUsages:     []x509.ExtKeyUsage{usage},
		CurrentTime:   at,
	})
	if err != nil || !strict {
		return err
	}
	for _, path := range paths {
		if err = checkOtherConstraints(path); err == nil {
			break
		}
	}
	return err
}

// poolOf returns a pool of the certificates with their name constraints marked as handled, so that
// crypto/x509 does not refuse them. checkOtherConstraints enforces those constraints instead.
func poolOf(certs ...*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certs {
		if HasOtherConstraints(c) {
			handled := *c
			handled.UnhandledCriticalExtensions = slices.DeleteFunc(slices.Clone(c.UnhandledCriticalExtensions), nameConstraintsOID.Equal)
			c = &handled
		}
		pool.AddCert(c)
	}
	return pool
}

// checkOtherConstraints checks each certificate of a path, which begins with the leaf, against the
// constraints of the CAs above it.
func checkOtherConstraints(path []*x509.Certificate) error {
	for i, by := range path {
		var constraints nameConstraints
		if err := readExtension(by, nameConstraintsOID, &constraints); err != nil {
			return err
		}
		for j, c := range path[:i] {
			// RFC 5280 §6.1.3 exempts a self-issued CA
			if j > 0 && bytes.Equal(c.RawSubject, c.RawIssuer) {
				continue
			}
			var names []asn1.RawValue
			if err := readExtension(c, subjectAltNameOID, &names); err != nil {
				return err
			}
			for _, name := range append(names, asn1.RawValue{Tag: tagDirectory, Bytes: c.RawSubject}) {
				if err := constraints.check(name); err != nil {
					return fmt.Errorf("the name constraints of %q %w", nameOf(by), err)
				}
			}
		}
	}
	return nil
}

// readExtension parses an extension of the certificate. If the certificate lacks the extension, the
// destination stays unchanged.
func readExtension(c *x509.Certificate, id asn1.ObjectIdentifier, into any) error {
	for _, e := range c.Extensions {
		if !e.Id.Equal(id) {
			continue
		}
		if _, err := asn1.Unmarshal(e.Value, into); err != nil {
			return fmt.Errorf("the extension %s of %q is malformed: %w", id, nameOf(c), err)
		}
	}
	return nil
}

// check returns an error if the constraints forbid the name. The text of the error continues a
// sentence that begins with "the name constraints".
func (n nameConstraints) check(name asn1.RawValue) error {
	if slices.Contains([]int{tagMail, tagDNS, tagURI, tagIP}, name.Tag) {
		return nil
	}
	constrained, permitted := false, false
	for i, s := range slices.Concat(n.Excluded, n.Permitted) {
		if s.Base.Tag != name.Tag {
			continue
		}
		if name.Tag != tagDirectory {
			return fmt.Errorf("apply to an alternative name of type %d, which Warden cannot compare", name.Tag)
		}
		dn, ok := parseDirectoryName(name.Bytes)
		base, baseOK := parseDirectoryName(s.Base.Bytes)
		if !ok || !baseOK {
			return fmt.Errorf("apply to a directory name whose attributes Warden cannot compare")
		}
		within := len(base) <= len(dn) && slices.EqualFunc(base, dn[:len(base)], sameAttributes)
		if i >= len(n.Excluded) {
			constrained, permitted = true, permitted || within
		} else if within {
			return fmt.Errorf("exclude the directory name %s", directoryText(dn))
		}
	}
	if constrained && !permitted {
		dn, _ := parseDirectoryName(name.Bytes)
		return fmt.Errorf("do not permit the directory name %s", directoryText(dn))
	}
	return nil
}

// parseDirectoryName parses a distinguished name and collapses the white space in its values. It
// fails if a value is not a string.
func parseDirectoryName(der []byte) (dn pkix.RDNSequence, ok bool) {
	if rest, err := asn1.Unmarshal(der, &dn); err != nil || len(rest) > 0 {
		return nil, false
	}
	for _, set := range dn {
		for i := range set {
			text, ok := set[i].Value.(string)
			if !ok {
				return nil, false
			}
			set[i].Value = strings.Join(strings.Fields(text), " ")
		}
	}
	return dn, true
}

// sameAttributes compares two parts of names from parseDirectoryName, without regard to case.
func sameAttributes(a, b pkix.RelativeDistinguishedNameSET) bool {
	contains := func(all, some pkix.RelativeDistinguishedNameSET) bool {
		for _, x := range some {
			if !slices.ContainsFunc(all, func(y pkix.AttributeTypeAndValue) bool {
				return x.Type.Equal(y.Type) && strings.EqualFold(x.Value.(string), y.Value.(string))
			}) {
				return false
			}
		}
		return true
	}
	return contains(a, b) && contains(b, a)
}

func directoryText(dn pkix.RDNSequence) string {
	const most = 200
	return fmt.Sprintf("%q", warden.Cut(dn.String(), most))
}
