package ca

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"time"

	"warden"
)

// NewIssuing creates an issuing CA under the root, and its key. The CA has path length 0 and is
// valid for IssuingTTL, but never longer than the root. Each generation has its own subject and key
// identifier, so that path building never has to try several candidates. Errors: CodeInvalid;
// CodeWrongCluster if the root belongs to another cluster; CodeExpired if the root has expired.
func NewIssuing(rootDER []byte, rootKey crypto.Signer, clusterID string, generation uint64, now time.Time) (certDER []byte, key crypto.Signer, err error) {
	key, err = NewKey()
	if err != nil {
		return nil, nil, err
	}
	certDER, err = SignIssuing(rootDER, rootKey, clusterID, generation, key.Public(), now)
	return certDER, key, err
}

// SignIssuing is like NewIssuing, but uses an existing key.
func SignIssuing(rootDER []byte, rootKey crypto.Signer, clusterID string, generation uint64, pub crypto.PublicKey, now time.Time) ([]byte, error) {
	op := fmt.Sprintf("creating issuing CA of generation %d", generation)
	t, err := issuingTemplate(clusterID, generation, pub, now)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	return signIssuing(op, rootDER, rootKey, clusterID, t, now)
}

// CrossSign returns a second certificate for an issuing CA, signed by another root. With that
// certificate, the CA's leaves also verify under the other root. Errors: those of NewIssuing.
func CrossSign(rootDER []byte, rootKey crypto.Signer, clusterID string, issuingDER []byte, now time.Time) ([]byte, error) {
	const op = "cross-signing the issuing CA"
	issuing, err := parseCert(issuingDER)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	t, err := issuingTemplate(clusterID, 0, issuing.PublicKey, now)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	t.RawSubject, t.SubjectKeyId, t.NotAfter = issuing.RawSubject, issuing.SubjectKeyId, issuing.NotAfter
	return signIssuing(op, rootDER, rootKey, clusterID, t, now)
}

// signIssuing signs the template. Under a root that Warden did not make, the certificate is
// constrained to the names of the cluster.
func signIssuing(op string, rootDER []byte, rootKey crypto.Signer, clusterID string, t *x509.Certificate, now time.Time) ([]byte, error) {
	root, err := parseCert(rootDER)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	cluster, err := ClusterOf(root)
	madeByWarden := err == nil
	switch {
	case madeByWarden && cluster != clusterID:
		return nil, warden.Errorf(warden.CodeWrongCluster, op, "the root belongs to another cluster")
	case !SameKey(root.PublicKey, rootKey.Public()):
		return nil, warden.Errorf(warden.CodeInvalid, op, "the root key does not belong to the root certificate")
	case now.After(root.NotAfter):
		return nil, warden.Errorf(warden.CodeExpired, op, "the root certificate expired at %s; the time is %s", warden.FormatTime(root.NotAfter), warden.FormatTime(now))
	}
	if !madeByWarden {
		constrain(t, clusterID)
	}
	if t.NotAfter.After(root.NotAfter) {
		t.NotAfter = root.NotAfter
	}
	der, err := x509.CreateCertificate(rand.Reader, t, root, t.PublicKey, rootKey)
	return der, signingFailed(op, err)
}

func issuingTemplate(clusterID string, generation uint64, pub crypto.PublicKey, now time.Time) (*x509.Certificate, error) {
	t, err := caTemplate(fmt.Sprintf("Warden issuing CA %d", generation), clusterID, pub, now, warden.IssuingTTL)
	if err != nil {
		return nil, err
	}
	t.PublicKey, t.MaxPathLenZero = pub, true
	return t, nil
}

// constrain adds name constraints that permit only the SPIFFE IDs of the cluster. It must constrain
// DNS names, mail addresses and IP addresses too, because a form of name without a constraint is
// unrestricted (RFC 5280 §4.2.1.10).
func constrain(t *x509.Certificate, clusterID string) {
	t.PermittedDNSDomainsCritical = true
	t.PermittedURIDomains, t.PermittedDNSDomains, t.PermittedEmailAddresses = []string{clusterID}, []string{reservedDomain}, []string{reservedDomain}
	t.ExcludedIPRanges = []*net.IPNet{{IP: net.IPv4zero.To4(), Mask: net.CIDRMask(0, 32)}, {IP: net.IPv6zero, Mask: net.CIDRMask(0, 128)}}
}

// IssuingCSR returns the DER of a CSR for an issuing CA. The CSR asks for the extensions that
// SignIssuing would set under a root that Warden did not create.
func IssuingCSR(clusterID string, generation uint64, key crypto.Signer, now time.Time) ([]byte, error) {
	const op = "creating the CSR of the issuing CA"
	t, err := issuingTemplate(clusterID, generation, key.Public(), now)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	constrain(t, clusterID)
	return requestLike(op, t, key)
}

// requestLike returns the DER of a CSR that asks for the subject and the extensions of a template.
func requestLike(op string, t *x509.Certificate, key crypto.Signer) ([]byte, error) {
	// crypto/x509 encodes these extensions only for certificates, so copy them from a throwaway
	// certificate.
	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	model, err := parseCert(der)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	der, err = x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: t.Subject, ExtraExtensions: model.Extensions}, key)
	return der, warden.Recode(warden.CodeInternal, op, err)
}

// issuesFor reports whether a certificate that the root has signed may issue leaves for the
// cluster. A root that Warden did not create also signs other CAs, possibly those of other
// clusters. Under such a root, the CA must have a name constraint for this cluster.
func issuesFor(issuing, root *x509.Certificate, clusterID string) bool {
	if !issuing.IsCA {
		return false
	}
	if cluster, err := ClusterOf(root); err == nil {
		return cluster == clusterID
	}
	constrainedToCluster := slices.Equal(issuing.PermittedURIDomains, []string{clusterID})
	hasRootsName := bytes.Equal(issuing.RawSubject, root.RawSubject)
	return constrainedToCluster && !hasRootsName
}

// CheckIssuing returns nil if the cluster can use this root, issuing CA and key at the time now. It
// issues and verifies trial leaves to be sure. Errors: those of ParseRoot.
func CheckIssuing(clusterID string, rootDER, issuingDER []byte, key crypto.Signer, now time.Time) error {
	const op = "checking the certificate of the issuing CA"
	root, err := ParseRoot(rootDER, now)
	if err != nil {
		return err
	}
	issuing, err := parseCert(issuingDER)
	if err != nil {
		return warden.Wrap(op, err)
	}
	lacks := func(what string) error {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "it lacks %s", what), "sign the CSR with the extensions that it asks for (openssl: -copy_extensions copy)")
	}
	const usage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	switch err := issuing.CheckSignatureFrom(root); {
	case !SameKey(issuing.PublicKey, key.Public()):
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "it is not for the key of the cluster's CSR"), "have the output of `wardenctl swarm ca csr` signed")
	case err != nil:
		return cmp.Or(ExplainPSS(issuing), warden.Errorf(warden.CodeInvalid, op, "its signature by %q does not hold: %w", nameOf(root), err))
	case !issuing.IsCA || !issuing.MaxPathLenZero:
		return lacks("basicConstraints CA:TRUE with pathlen:0")
	case issuing.KeyUsage&usage != usage:
		return lacks("keyUsage keyCertSign and cRLSign")
	case len(issuing.SubjectKeyId) == 0:
		return lacks("a subjectKeyIdentifier")
	case !issuesFor(issuing, root, clusterID):
		return lacks("nameConstraints that permit URI:" + clusterID + " and no other URI")
	}
	if err := checkCATime(op, issuing, now); err != nil {
		return err
	}
	return warden.Recode(warden.CodeInvalid, "trying the issuing CA on a certificate", tryIssuing(clusterID, root, issuing, key, now))
}

// tryIssuing issues and verifies trial leaves. This detects any other obstacle in the two CA
// certificates, such as restricted usages, name constraints or unknown extensions.
func tryIssuing(clusterID string, root, issuing *x509.Certificate, key crypto.Signer, now time.Time) error {
	a, err := New(clusterID, root.Raw, issuing.Raw, key)
	if err != nil {
		return err
	}
	leaves, err := a.trialLeaves(false, now)
	if err != nil {
		return err
	}
	for _, leaf := range leaves {
		if _, err := Verify([]*x509.Certificate{leaf, issuing, root}, root, VerifyOptions{ClusterID: clusterID, Now: now}); err != nil {
			return warden.Hint(err, a.howToAllow(err))
		}
	}
	return nil
}

// SortChain sorts certificates into a chain. The result begins with the certificate that has signed
// no other, and continues with each issuer for as far as certs contains them. Errors: CodeInvalid
// unless the certificates form one chain; CodeTooLarge; CodeExpired or CodeClock if any of them is
// not valid at now.
func SortChain(certs []*x509.Certificate, now time.Time) ([]*x509.Certificate, error) {
	const op, most = "sorting the certificates", 16
	if len(certs) > most {
		return nil, warden.Hint(warden.Errorf(warden.CodeTooLarge, op, "there are %d; the limit is %d", len(certs), most), "give only the certificates of one chain")
	}
	issued := func(c, by *x509.Certificate) bool { return c != by && bytes.Equal(c.RawIssuer, by.RawSubject) }
	chain := slices.DeleteFunc(slices.Clone(certs), func(by *x509.Certificate) bool {
		return slices.ContainsFunc(certs, func(c *x509.Certificate) bool { return issued(c, by) })
	})
	loop := warden.Hint(warden.Errorf(warden.CodeInvalid, op, "they name each other as issuers in a loop"), "leave out cross-signed certificates")
	if len(chain) == 0 {
		return nil, loop
	}
	if len(chain) > 1 {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%q and %q are not in one chain", nameOf(chain[0]), nameOf(chain[1])), "give all certificates of one chain, and no others")
	}
	for {
		last := chain[len(chain)-1]
		if err := checkCATime(op, last, now); err != nil {
			return nil, err
		}
		i := slices.IndexFunc(certs, func(by *x509.Certificate) bool { return issued(last, by) })
		if i < 0 {
			return chain, nil
		}
		if slices.Contains(chain, certs[i]) {
			return nil, loop
		}
		if err := last.CheckSignatureFrom(certs[i]); err != nil {
			return nil, cmp.Or(ExplainPSS(last, certs[i]),
				warden.Errorf(warden.CodeInvalid, op, "the signature of %q by %q does not hold: %w", nameOf(last), nameOf(certs[i]), err))
		}
		chain = append(chain, certs[i])
	}
}
