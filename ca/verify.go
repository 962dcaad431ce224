package ca

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"slices"
	"time"

	"warden"
)

// VerifyOptions configures Verify. Now must be set; the other fields are optional.
type VerifyOptions struct {
	// the cluster that the leaf must belong to; if empty, any under the root
	ClusterID string
	Now       time.Time
	// AllowExpiredFor is how long after its expiry the leaf is still accepted. It is for doors at
	// which an expired leaf can only be renewed.
	AllowExpiredFor time.Duration
	// DistrustedIssuers lists the issuing CAs to refuse, each by the SHA-256 of its DER or of its
	// SubjectPublicKeyInfo.
	DistrustedIssuers [][32]byte
}

// Verify verifies the leaf chain[0] and returns its identity. The leaf must have Warden's profile,
// chain up to root through the other certificates, and belong to root's cluster. Its issuer must
// not be distrusted. It must be valid at o.Now, with both bounds inclusive (RFC 5280 §4.1.2.5). A
// chain has at most ChainMax certificates.
//
// The time is checked last, so only an authentic leaf gets CodeExpired or CodeClock. Both errors
// state the certificate's time and the current time.
//
// Errors: CodeTooLarge; CodeUnauthentic; CodeWrongCluster; CodeRevoked for a distrusted issuer;
// CodeExpired; CodeClock for a leaf that is not valid yet. Cost: one signature check, and another
// the first time that an issuing CA is seen.
func Verify(chain []*x509.Certificate, root *x509.Certificate, o VerifyOptions) (Identity, error) {
	const op = "verifying certificate chain"
	if len(chain) == 0 || root == nil {
		return Identity{}, warden.Errorf(warden.CodeUnauthentic, op, "no certificate was presented")
	}
	if len(chain) > warden.ChainMax {
		return Identity{}, warden.Errorf(warden.CodeTooLarge, op, "%d certificates; the limit is %d", len(chain), warden.ChainMax)
	}
	leaf := chain[0]
	cluster, err := ClusterOf(root)
	// A root that Warden did not create also signs other CAs. Accept only the path through an
	// issuing CA that is constrained to the leaf's cluster.
	if err != nil {
		if !hasConstrainedIssuer(chain, root) {
			return Identity{}, warden.Errorf(warden.CodeUnauthentic, op, "the certificate is not from an issuing CA that is constrained to its cluster")
		}
		chain, cluster = chain[:2], leaf.Subject.Organization[0]
	}
	if o.ClusterID != "" && cluster != o.ClusterID {
		return Identity{}, otherCluster(op, warden.Clip(cluster), o.ClusterID)
	}
	at := clamp(o.Now, leaf.NotBefore, leaf.NotAfter)
	if !knownIssuers.verify(leaf, chain[1:], root, at, o.DistrustedIssuers) {
		if err := verifyPath(op, leaf, chain[1:], root, cluster, at, o); err != nil {
			return Identity{}, err
		}
		knownIssuers.learn(chain[1:], root)
	}
	id, err := profile(leaf)
	if err != nil {
		return Identity{}, warden.Recode(warden.CodeUnauthentic, op, err)
	}
	if id.ClusterID != cluster {
		return Identity{}, warden.Errorf(warden.CodeWrongCluster, op, "the leaf belongs to cluster %s, the root to cluster %s", id.ClusterID, cluster)
	}
	if err := checkTime(op, leaf, o.Now, o.AllowExpiredFor); err != nil {
		return Identity{}, err
	}
	return id, nil
}

// hasConstrainedIssuer reports whether the leaf chain[0] names one cluster, and names as its issuer
// chain[1], which may issue leaves for that cluster. It checks no signature.
func hasConstrainedIssuer(chain []*x509.Certificate, root *x509.Certificate) bool {
	if len(chain) < 2 {
		return false
	}
	leaf, issuing := chain[0], chain[1]
	if len(leaf.Subject.Organization) != 1 {
		return false
	}
	namesIssuingCA := bytes.Equal(leaf.RawIssuer, issuing.RawSubject)
	return namesIssuingCA && issuesFor(issuing, root, leaf.Subject.Organization[0])
}

// verifyPath builds and verifies the whole path from leaf to root. It uses the certificates in
// others as intermediates, unless they are distrusted.
func verifyPath(op string, leaf *x509.Certificate, others []*x509.Certificate, root *x509.Certificate, cluster string, at time.Time, o VerifyOptions) error {
	var intermediates, distrusted []*x509.Certificate
	for _, c := range others {
		if isDistrusted(c, o.DistrustedIssuers) {
			distrusted = append(distrusted, c)
			continue
		}
		intermediates = append(intermediates, c)
	}
	err := verifyUnder(leaf, intermediates, root, at, false)
	if err == nil {
		return nil
	}
	for _, c := range distrusted {
		if leaf.CheckSignatureFrom(c) == nil {
			return warden.Hint(warden.Errorf(warden.CodeRevoked, op, "the cluster has stopped trusting the issuing CA %q", warden.Clip(c.Subject.CommonName)),
				"unless a manager renews the certificate, the node must join again with a new token")
		}
	}
	return refusal(op, err, leaf, cluster, o.Now)
}

// FindPinned returns the CA certificate in chain whose DER has the SHA-256 rootHash. Finding it
// proves nothing about the leaf, so pass the result to Verify. Errors: CodeWrongRoot.
func FindPinned(chain []*x509.Certificate, rootHash [32]byte) (*x509.Certificate, error) {
	for _, c := range chain {
		if sha256.Sum256(c.Raw) == rootHash && isCA(c) {
			return c, nil
		}
	}
	return nil, warden.Hint(warden.Errorf(warden.CodeWrongRoot, "finding the pinned root", "the other side does not present the root CA that the token names"),
		"check the address; if it is right, the root may have been replaced: ask a manager of the cluster for a new token (wardenctl swarm join-token)")
}

// Read returns the identity in a leaf. It checks only the leaf's profile, not its signature or
// validity. Use it for display, or for a leaf from a trusted source. Errors: CodeInvalid.
func Read(leaf *x509.Certificate) (Identity, error) { return profile(leaf) }

// refusal turns an error of path building into a warden error.
func refusal(op string, err error, leaf *x509.Certificate, cluster string, now time.Time) error {
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired && invalid.Cert != nil {
		if terr := checkTime(op, invalid.Cert, now, 0); terr != nil {
			return terr
		}
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		if id, perr := profile(leaf); perr == nil && id.ClusterID != cluster {
			return otherCluster(op, id.ClusterID, cluster)
		}
	}
	return warden.Errorf(warden.CodeUnauthentic, op, "%w", err)
}

func otherCluster(op, theirs, ours string) error {
	return warden.Hint(warden.Errorf(warden.CodeWrongCluster, op, "the certificate belongs to cluster %s, but this is cluster %s", theirs, ours),
		"check the address. Either it or this node belongs to another cluster")
}

func isDistrusted(c *x509.Certificate, distrusted [][32]byte) bool {
	return len(distrusted) > 0 && (slices.Contains(distrusted, sha256.Sum256(c.Raw)) || slices.Contains(distrusted, sha256.Sum256(c.RawSubjectPublicKeyInfo)))
}

// checkTime checks that the certificate is valid at now, or expired at most grace ago. Both bounds
// are inclusive.
func checkTime(op string, c *x509.Certificate, now time.Time, grace time.Duration) error {
	if now.Before(c.NotBefore) {
		return warden.Hint(warden.Errorf(warden.CodeClock, op, "the certificate %q is valid from %s, the clock here says %s: it is at least %s behind the clock of the issuer",
			nameOf(c), warden.FormatTime(c.NotBefore), warden.FormatTime(now), warden.FormatSpan(c.NotBefore.Sub(now))), "set the clocks of both hosts (NTP), then try again")
	}
	// A certificate is valid through the whole second of its NotAfter.
	if now.Truncate(time.Second).After(c.NotAfter.Add(grace)) {
		return warden.Hint(warden.Errorf(warden.CodeExpired, op, "the certificate %q was valid until %s, the clock here says %s, which is %s later",
			nameOf(c), warden.FormatTime(c.NotAfter), warden.FormatTime(now), warden.FormatSpan(now.Sub(c.NotAfter))), "check the clock of this host; if it is right, the other side must renew its certificate")
	}
	return nil
}

// profile returns the identity in a leaf. It refuses any leaf that Issue would not have produced.
func profile(leaf *x509.Certificate) (Identity, error) {
	const op = "reading leaf"
	bad := func(format string, args ...any) (Identity, error) {
		return Identity{}, warden.Errorf(warden.CodeInvalid, op, format, args...)
	}
	if leaf.IsCA || !leaf.BasicConstraintsValid || leaf.KeyUsage != x509.KeyUsageDigitalSignature {
		return bad("it is not an end-entity certificate for signing")
	}
	s := leaf.Subject
	if !isNodeSubject(s) {
		return bad("the subject is not node, role and cluster")
	}
	id := Identity{ClusterID: s.Organization[0], NodeID: s.CommonName, Role: s.OrganizationalUnit[0],
		NotBefore: leaf.NotBefore, NotAfter: leaf.NotAfter}
	want, err := usages(id.Role, len(leaf.ExtKeyUsage) == 1)
	if err != nil {
		return Identity{}, warden.Wrap(op, err)
	}
	if !slices.Equal(leaf.ExtKeyUsage, want) || len(leaf.UnknownExtKeyUsage) != 0 {
		return bad("the key usages are not those of role %s", id.Role)
	}
	if !hasOnlyOwnNames(leaf, id.ClusterID, id.NodeID) {
		return bad("the node's SPIFFE ID must be the only alternative name, apart from its DNS name below %q", reservedDomain)
	}
	id.Zone, err = zoneOf(leaf.Extensions)
	if err != nil {
		return Identity{}, warden.Wrap(op, err)
	}
	if leaf.SerialNumber.Sign() <= 0 || leaf.SerialNumber.BitLen() > 8*SerialBytes {
		return bad("the serial is not 128 bits")
	}
	id.Serial = serialText(leaf.SerialNumber)
	id.KeyHash, err = canonicalKey(leaf.PublicKey, leaf.RawSubjectPublicKeyInfo)
	if err != nil {
		return Identity{}, warden.Wrap(op, err)
	}
	return id, nil
}

// isNodeSubject reports whether a subject consists of a node, a role and a cluster.
func isNodeSubject(s pkix.Name) bool {
	namesNode := warden.ValidID(s.CommonName)
	namesRole := len(s.OrganizationalUnit) == 1
	namesCluster := len(s.Organization) == 1 && warden.ValidID(s.Organization[0])
	namesNothingElse := len(s.Names) == 3
	return namesNode && namesRole && namesCluster && namesNothingElse
}

// hasOnlyOwnNames reports whether the alternative names of a leaf are the node's SPIFFE ID and, at
// most, the node's DNS name.
func hasOnlyOwnNames(leaf *x509.Certificate, clusterID, nodeID string) bool {
	if len(leaf.EmailAddresses) > 0 || len(leaf.IPAddresses) > 0 {
		return false
	}
	if len(leaf.URIs) != 1 || leaf.URIs[0].String() != SPIFFEID(clusterID, nodeID) {
		return false
	}
	return len(leaf.DNSNames) == 0 || slices.Equal(leaf.DNSNames, []string{dnsName(clusterID, nodeID)})
}

// zoneOf returns the zone of a leaf. There must be exactly one zone extension, encoded as
// zoneExtension encodes it.
func zoneOf(extensions []pkix.Extension) (string, error) {
	const op = "reading zone"
	var value []byte
	for _, e := range extensions {
		if !e.Id.Equal(ZoneOID) {
			continue
		}
		if value != nil || e.Critical || len(e.Value) < 2 {
			return "", warden.Errorf(warden.CodeInvalid, op, "the zone extension is malformed")
		}
		value = e.Value
	}
	if value == nil {
		return "", warden.Errorf(warden.CodeInvalid, op, "there is no zone extension")
	}
	zone := string(value[2:]) // a UTF8String of at most 63 bytes has a two-byte header
	if err := warden.CheckName("zone", zone); err != nil {
		return "", warden.Wrap(op, err)
	}
	if canonical, err := zoneExtension(zone); err != nil || !bytes.Equal(canonical.Value, value) {
		return "", warden.Errorf(warden.CodeInvalid, op, "the zone extension is malformed")
	}
	return zone, nil
}

func clamp(t, lo, hi time.Time) time.Time {
	switch {
	case t.Before(lo):
		return lo
	case t.After(hi):
		return hi
	}
	return t
}
