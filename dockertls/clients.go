package dockertls

import (
	"crypto/sha256"
	"crypto/x509"
	"slices"
	"time"

	"warden"
	"warden/ca"
	"warden/ca/subject"
	"warden/door"
)

// Vouch verifies a client's chain under the trust anchors. f is nil for a manager that has no
// files. The error is meant for the client, and names nothing but what the client has sent.
//
// Errors: CodeDenied, CodeExpired.
func (f *Files) Vouch(chain []*x509.Certificate, now time.Time) (door.Voucher, error) {
	const op = "checking the client's certificate"
	refuse := func(code warden.Code, hint, format string, args ...any) (door.Voucher, error) {
		return door.Voucher{}, warden.Hint(warden.Errorf(code, op, format, args...), hint)
	}
	const exportHint = "use a folder from `wardenctl context export --docker`, or a certificate from the CA that the manager's --tls-ca names"
	leaf := chain[0]
	switch {
	case f == nil:
		return refuse(warden.CodeDenied, exportHint, "it comes from a CA, and this manager trusts no CA for clients")
	case len(chain) > warden.ChainMax:
		return refuse(warden.CodeDenied, "leave the root and unrelated certificates out of cert.pem", "the chain has more than %d certificates", warden.ChainMax)
	case now.After(leaf.NotAfter):
		return refuse(warden.CodeExpired, "ask your CA for a new certificate", "it expired at %s", warden.FormatTime(leaf.NotAfter))
	case now.Before(leaf.NotBefore):
		return refuse(warden.CodeDenied, "check the clocks of the manager and of the CA", "it is not valid before %s", warden.FormatTime(leaf.NotBefore))
	case !allows(leaf, x509.ExtKeyUsageClientAuth):
		return refuse(warden.CodeDenied, "ask your CA for a certificate with `extendedKeyUsage = clientAuth`", "it is not for clients")
	}
	between := x509.NewCertPool()
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	chains, err := leaf.Verify(x509.VerifyOptions{Roots: f.loaded.Load().pool, Intermediates: between, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	if err != nil { // The error's text can name the manager's trust anchors.
		if why := ca.ExplainPSS(chain...); why != nil {
			return door.Voucher{}, warden.Hint(warden.Errorf(warden.CodeDenied, "", "%v", why), warden.HintOf(why))
		}
		return refuse(warden.CodeDenied, exportHint+"; cert.pem must include any intermediate CA", "it has no valid chain for clients to a CA that this manager trusts")
	}
	i := slices.IndexFunc(chains, func(path []*x509.Certificate) bool { return !slices.ContainsFunc(path, signsForNodes) })
	if i < 0 {
		return refuse(warden.CodeDenied, exportHint, "it comes from the CA of a cluster's nodes, which cannot vouch for an operator")
	}
	path := chains[i]
	v := door.Voucher{Anchor: sha256.Sum256(path[len(path)-1].Raw)}
	v.NotAfter = slices.MinFunc(path, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter
	if v.Subject, err = subject.Of(leaf); err != nil {
		return refuse(warden.CodeDenied, "ask your CA for a certificate with a subject such as CN=alice", "%v", err)
	}
	return v, nil
}

// signsForNodes reports whether c is a CA of a Warden cluster. Such a CA may stand below a trust
// anchor, if the cluster has the user's own root. Every manager knows its key, so a removed manager
// could otherwise issue itself a certificate with an admin's subject.
func signsForNodes(c *x509.Certificate) bool {
	_, err := ca.ClusterOf(c)
	// The user's root may have changed the subject, but a cluster requires the name constraint.
	return err == nil || slices.ContainsFunc(c.PermittedURIDomains, warden.ValidID)
}

// Trusts reports whether the CA that gave the voucher is still a trust anchor. f may be nil.
func (f *Files) Trusts(v door.Voucher) bool { return f != nil && f.loaded.Load().anchors[v.Anchor] }

// allows reports whether the certificate may be used for the purpose. A certificate that names no
// purpose has them all (RFC 5280 §4.2.1.12).
func allows(c *x509.Certificate, purpose x509.ExtKeyUsage) bool {
	return len(c.ExtKeyUsage)+len(c.UnknownExtKeyUsage) == 0 || slices.Contains(c.ExtKeyUsage, purpose) || slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny)
}
