package identity

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/network/servicehost"
	"warden/taskspec"
)

// externalsBytesMax keeps the cluster's record well below the size of a command.
const externalsBytesMax = warden.CommandBytes / 4

// IssueExternal signs a certificate for a host outside the cluster, and records it in c. It creates
// the workload CA if c has none; see Create for index.
//
// The newest CA signs, even before that CA signs for tasks. A host can thus get the new bundle and
// its new certificate together, during the overlap of a rotation.
func IssueExternal(c *api.Cluster, r *api.IssueIdentityRequest, index uint64, now time.Time) ([]byte, error) {
	ttl := cmp.Or(time.Duration(r.GetTtlNs()), warden.ExternalTTL)
	dns := slices.Compact(slices.Sorted(slices.Values(r.GetDnsNames())))
	if err := checkExternal(r.GetName(), dns, ttl); err != nil {
		return nil, err
	}
	pub, err := ca.ParseOutsideCSR(r.GetCsr())
	if err == nil && c.WorkloadCa == nil {
		err = Create(c, index, now)
	}
	if err != nil {
		return nil, err
	}
	w := c.WorkloadCa
	issuer, sealed := w.Cert, w.SealedKey
	if len(w.NextCert) > 0 {
		issuer, sealed = w.NextCert, w.SealedNextKey
	}
	s, err := open(openingWorkloadCA, c, issuer, sealed, KeyPurpose)
	if err != nil {
		return nil, err
	}
	// Tasks have an OU instead of an O, so no zone can give a task this subject.
	names := ca.SVIDNames{Path: "/external/" + r.Name, Subject: pkix.Name{CommonName: r.Name, Organization: []string{"external"}}, DNS: dns}
	der, err := ca.IssueSVID(s.Cert, s.key, pub, names, now, ttl)
	if err != nil {
		return nil, err
	}
	if err := recordExternal(w, der, now); err != nil {
		return nil, err
	}
	return der, nil
}

func checkExternal(name string, dns []string, ttl time.Duration) error {
	switch {
	case ttl < warden.IdentityTTLMin || ttl > warden.ExternalTTLMax:
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "a lifetime of %s is out of range", ttl),
			"give "+warden.FormatSpan(warden.IdentityTTLMin)+" to "+warden.FormatSpan(warden.ExternalTTLMax))
	case len(dns) > warden.IdentityDNSMax:
		return warden.Errorf(warden.CodeTooLarge, "", "there are %d DNS names; the limit is %d", len(dns), warden.IdentityDNSMax)
	}
	for _, n := range dns {
		if err := taskspec.CheckIdentityDNS(n); err != nil {
			return err
		}
		if servicehost.Reserved(n) {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the name %s is reserved for the host names of services", n),
				"choose a name without "+servicehost.Domain)
		}
	}
	if err := warden.CheckName("host", name); err != nil {
		return err
	}
	// OpenSSL takes the common name for a host name if a certificate has no DNS name.
	if taskspec.CheckIdentityName(name) != nil && !slices.Contains(dns, name) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "clients could take %q for a DNS name of the host", name),
			"choose a name that has no dot and is not localhost, and give DNS names with --dns")
	}
	return nil
}

// recordExternal adds a certificate to w. It drops the earlier certificate of the same host, and
// the certificates that have expired.
func recordExternal(w *api.WorkloadCA, der []byte, now time.Time) error {
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return warden.Recode(warden.CodeInternal, "", err)
	}
	name, hash := cert.Subject.CommonName, sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	w.Externals = slices.DeleteFunc(w.Externals, func(e *api.ExternalIdentity) bool { return e.Name == name || e.NotAfterNs < now.UnixNano() })
	w.Externals = append(w.Externals, &api.ExternalIdentity{Name: name, DnsNames: cert.DNSNames, Serial: cert.SerialNumber.Bytes(),
		NotAfterNs: cert.NotAfter.UnixNano(), IssuerKeyId: bytes.Clone(cert.AuthorityKeyId), KeyHash: hash[:]})
	slices.SortFunc(w.Externals, func(a, b *api.ExternalIdentity) int { return cmp.Compare(a.Name, b.Name) })
	if len(w.Externals) > warden.ExternalsMax || proto.Size(&api.WorkloadCA{Externals: w.Externals}) > externalsBytesMax {
		return warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "the cluster records at most %d outside hosts, in at most %d KiB", warden.ExternalsMax, externalsBytesMax>>10),
			"a host stops counting when its certificate expires")
	}
	return nil
}

// signedForOutsiders reports whether an outside host has its newest certificate from the CA.
func signedForOutsiders(w *api.WorkloadCA, caDER []byte) bool {
	cert, err := x509.ParseCertificate(caDER)
	return err == nil && slices.ContainsFunc(w.Externals, func(e *api.ExternalIdentity) bool { return bytes.Equal(e.IssuerKeyId, cert.SubjectKeyId) })
}
