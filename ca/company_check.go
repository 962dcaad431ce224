package ca

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"warden"
	"warden/internal/subdomain"
)

// This file checks what a company has returned for the CSR of a company CA. Whoever takes over a
// manager gets the CA's key, so only the certificate's limits protect the rest of the company.

// wider begins the text of each fault that would give a thief more than the request allows.
const wider = "it is wider than requested: "

const keepExtensions = "sign the CSR with the extensions that it asks for (openssl: -copy_extensions copy). " +
	"docs/secure/company-ca.md lists the extensions, and has a template for step-ca"

// CheckCompany returns the company CA that has the certificate cert and the key, if the certificate
// is no wider than asked and clients accept its leaves. It takes the CAs above cert from others,
// and ignores the rest. chain begins with cert, and may lack the root.
//
// Errors: CodeInvalid, which names the cause; CodeExpired; CodeClock.
func CheckCompany(cert *x509.Certificate, key crypto.Signer, others []*x509.Certificate, asked CompanyLimits, now time.Time) (
	_ *CompanyAuthority, chain []*x509.Certificate, _ error) {
	const op = "checking the company CA"
	if fault := cmp.Or(faultOfUsages(cert, asked), faultOfConstraints(cert, asked), faultOfOwnNames(cert, asked)); fault != "" {
		return nil, nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%s", fault), keepExtensions)
	}
	chain = append(chain, cert)
	chain = append(chain, Above(cert, others)...)
	if err := checkTop(op, chain, others); err != nil {
		return nil, nil, err
	}
	// A signer's clock may be a little ahead.
	if cert.NotBefore.After(now) && cert.NotBefore.Sub(now) <= warden.LeafBackdate {
		now = cert.NotBefore
	}
	a := &CompanyAuthority{Cert: cert, Key: key, Limits: limitsOfChain(chain, asked), NotAfter: cert.NotAfter}
	for _, c := range chain {
		if err := checkCATime(op, c, now); err != nil {
			return nil, nil, err
		}
		a.NotAfter = earlier(a.NotAfter, c.NotAfter)
	}
	if err := a.tryLeaf(op, chain, now); err != nil {
		return nil, nil, err
	}
	return a, chain, nil
}

// faultOfUsages says why the certificate cannot serve as a company CA, or may be used for more than
// asked. It returns "" if neither is the case.
func faultOfUsages(c *x509.Certificate, asked CompanyLimits) string {
	const usage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	unasked := slices.IndexFunc(c.ExtKeyUsage, func(u x509.ExtKeyUsage) bool { return !slices.Contains(asked.usages(), u) })
	switch {
	case !isCA(c):
		return "it is not a CA, because it lacks basicConstraints CA:TRUE"
	case !c.MaxPathLenZero:
		return wider + "it may sign further CAs, because it lacks pathlen:0"
	case c.KeyUsage&usage != usage:
		return "its keyUsage must have both keyCertSign and cRLSign"
	case len(c.SubjectKeyId) == 0:
		return "it lacks a subjectKeyIdentifier"
	case len(c.UnknownExtKeyUsage) > 0:
		return wider + "it has the extendedKeyUsage " + warden.Clip(c.UnknownExtKeyUsage[0].String())
	case unasked >= 0:
		return wider + "it has the extendedKeyUsage " + c.ExtKeyUsage[unasked].String()
	case len(c.ExtKeyUsage) == 0:
		return wider + "it may sign for any purpose, because it has no extendedKeyUsage"
	case !slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth):
		return "it lacks the extendedKeyUsage serverAuth"
	}
	return ""
}

// faultOfConstraints says which names the CA may certify beyond those asked for, or returns "".
func faultOfConstraints(c *x509.Certificate, asked CompanyLimits) string {
	for _, domain := range lowerCase(c.PermittedDNSDomains) {
		if !subdomain.Within(domain, asked.Domains...) {
			return wider + "its name constraints permit the DNS domain " + quoted(domain)
		}
	}
	switch {
	case len(c.PermittedDNSDomains) == 0:
		return wider + "it may sign any DNS name, because no name constraint permits only the requested domains"
	case !c.PermittedDNSDomainsCritical:
		return wider + "clients may ignore its name constraints, because they are not marked as critical"
	case !excludesAllAddresses(c, net.IPv4len) || !excludesAllAddresses(c, net.IPv6len):
		return wider + "its name constraints do not exclude all IPv4 and IPv6 addresses"
	case !permitsOnlyReserved(c.PermittedEmailAddresses):
		return wider + "its name constraints do not limit mail addresses to the domain " + quoted(reservedDomain)
	case !permitsOnlyReserved(c.PermittedURIDomains):
		return wider + "its name constraints do not limit URIs to the domain " + quoted(reservedDomain)
	}
	return ""
}

// faultOfOwnNames says which name outside the domains the certificate has itself, or returns "".
// Name constraints do not apply to those names, so the CA's key could serve TLS for them.
func faultOfOwnNames(c *x509.Certificate, asked CompanyLimits) string {
	var alternatives []asn1.RawValue
	err := readExtension(c, subjectAltNameOID, &alternatives)
	if err != nil || len(alternatives) != len(c.DNSNames) {
		return wider + "it has an alternative name that is not a DNS name, such as an IP address"
	}
	// Some clients take the common name for the host if there is no DNS name.
	names, common := c.DNSNames, c.Subject.CommonName
	maySignHandshakes := c.KeyUsage&x509.KeyUsageDigitalSignature != 0
	looksLikeHost := strings.Contains(common, ".") && !strings.Contains(common, " ")
	if len(names) == 0 && maySignHandshakes && looksLikeHost {
		names = []string{common}
	}
	for _, name := range lowerCase(names) {
		if !subdomain.Within(name, asked.Domains...) {
			return wider + "it could itself serve as the certificate of the host " + quoted(name)
		}
	}
	return ""
}

// excludesAllAddresses reports whether the CA may certify no IP address of the size, in bytes.
func excludesAllAddresses(c *x509.Certificate, size int) bool {
	return slices.ContainsFunc(c.ExcludedIPRanges, func(r *net.IPNet) bool {
		prefix, bits := r.Mask.Size()
		return prefix == 0 && bits == 8*size
	})
}

// permitsOnlyReserved reports whether the constraints on one form of name permit no real name.
func permitsOnlyReserved(permitted []string) bool {
	isReal := func(domain string) bool { return !subdomain.Within(domain, reservedDomain) }
	return len(permitted) > 0 && !slices.ContainsFunc(lowerCase(permitted), isReal)
}

// checkTop returns an error if the chain ends too early. The root may be missing, because many
// signers do not return it.
func checkTop(op string, chain, others []*x509.Certificate) error {
	top := chain[len(chain)-1]
	if cert := chain[0]; bytes.Equal(cert.RawSubject, cert.RawIssuer) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "it has the same subject as the CA that has signed it"),
			"keep the subject of the CSR, or choose one that no other CA has")
	}
	if SelfSigned(top) {
		return nil
	}
	for _, by := range others {
		hasOtherKey := len(top.AuthorityKeyId) > 0 && !bytes.Equal(top.AuthorityKeyId, by.SubjectKeyId)
		if !bytes.Equal(top.RawIssuer, by.RawSubject) || hasOtherKey {
			continue
		}
		if err := top.CheckSignatureFrom(by); err != nil {
			return cmp.Or(ExplainPSS(top, by),
				warden.Errorf(warden.CodeInvalid, op, "the signature of %q by %q does not hold: %w", nameOf(top), nameOf(by), err))
		}
	}
	if len(chain) == 1 {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the certificate of its issuer %s is missing", quoted(top.Issuer.String())),
			"also give the certificates of all CAs above it")
	}
	return nil
}

// limitsOfChain returns what all CAs of the chain allow.
func limitsOfChain(chain []*x509.Certificate, asked CompanyLimits) CompanyLimits {
	limits := CompanyLimits{Domains: asked.Domains, ClientAuth: slices.Contains(chain[0].ExtKeyUsage, x509.ExtKeyUsageClientAuth)}
	for _, c := range chain {
		if len(c.PermittedDNSDomains) > 0 {
			limits.Domains = subdomain.Common(limits.Domains, lowerCase(c.PermittedDNSDomains))
		}
		limits.Excluded = append(limits.Excluded, lowerCase(c.ExcludedDNSDomains)...)
	}
	limits.Domains = slices.DeleteFunc(limits.Domains, func(domain string) bool { return subdomain.Within(domain, limits.Excluded...) })
	limits.Excluded = subdomain.Common(limits.Excluded, limits.Domains)
	return limits
}

// tryLeaf issues a leaf for a throwaway key, and verifies it under each CA above the company CA.
// The error names the lowest CA that forbids the leaf.
func (a *CompanyAuthority) tryLeaf(op string, chain []*x509.Certificate, now time.Time) error {
	if len(a.Limits.Domains) == 0 {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the name constraints of its chain forbid all requested domains"),
			"request a domain that the CAs above it permit, or use another CA")
	}
	key, err := NewKey()
	if err != nil {
		return err
	}
	name := a.Limits.Domains[0]
	if strings.HasPrefix(name, ".") {
		name = "trial" + name
	}
	der, err := a.Issue(key.Public(), []string{name}, now, warden.IdentityTTL)
	if err != nil {
		return warden.Wrap(op, err)
	}
	leaf, err := parseCert(der)
	if err != nil {
		return warden.Wrap(op, err)
	}
	for i, by := range chain {
		for _, usage := range a.Limits.usages() {
			if err := verifyFor(usage, leaf, chain[:i], by, now, true); err != nil {
				return forbidsLeaves(op, by, usage, err)
			}
		}
	}
	return nil
}

// forbidsLeaves explains why a trial leaf has failed verification under the CA by.
func forbidsLeaves(op string, by *x509.Certificate, usage x509.ExtKeyUsage, err error) error {
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.TooManyIntermediates {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%q has path length %d, which leaves no room for the company CA", nameOf(by), by.MaxPathLen),
			"have the CSR signed by a CA higher up in the chain, or by one whose chain allows one more CA")
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%q forbids the certificates that the company CA would issue: %w", nameOf(by), err),
		"use a CA whose chain allows the extendedKeyUsage "+usage.String()+", and a subject that has only a common name")
}

func lowerCase(names []string) (lower []string) {
	for _, name := range names {
		lower = append(lower, strings.ToLower(name))
	}
	return lower
}

func quoted(text string) string { return strconv.Quote(warden.Clip(text)) }
