package companyca

import (
	"cmp"
	"crypto"
	"crypto/x509"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/identity"
	"warden/internal/keys/sealedkeys"
	"warden/secrets"
)

// recordBytesMax keeps the cluster's record well below the size of a command.
const recordBytesMax = warden.CommandBytes / 4

// Install puts the CA that the company has signed for the request into the record. The new CA is
// c.CompanyCa.Newest().
//
// Given the newest CA again, Install only replaces the CAs above it, and shortens an overlap that
// has not ended. A repeated installation thus changes nothing.
//
// Errors: those of ca.CheckCompany; CodeTooLarge; CodeConflict if no certificate is for the
// request, or if another company CA has the serial.
func Install(c *api.Cluster, r *api.CompanyInstall, now time.Time) (changed bool, err error) {
	overlap := time.Duration(r.GetOverlapNs())
	if overlap < 0 || overlap > warden.IdentityOverlapMax {
		return false, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "an overlap of %s is out of range", overlap),
			"give 0 to "+warden.FormatSpan(warden.IdentityOverlapMax))
	}
	certs, err := parse(r.GetCerts())
	if err != nil {
		return false, err
	}
	company := c.CompanyCa
	newest := company.Newest()
	issuer := &api.CompanyIssuer{SealedKey: company.GetRequest().GetSealedKey(), Requested: company.GetRequest().GetLimits()}
	cert, key, err := findFor(c, issuer.SealedKey, certs)
	isRepeated := err == nil && cert == nil && newest != nil
	if isRepeated {
		issuer = api.Clone(newest)
		cert, key, err = findFor(c, issuer.SealedKey, certs)
	}
	if err != nil {
		return false, err
	}
	if cert == nil || (isRepeated && !slices.Equal(cert.Raw, newest.Chain[0])) {
		return false, notRequested(company)
	}
	known, err := parse(newest.GetChain())
	if err != nil {
		return false, err
	}
	if err := complete(issuer, cert, key, withKnown(cert, certs, known), now); err != nil {
		return false, err
	}
	signsFrom := now.UnixNano()
	if newest != nil { // Without an earlier CA, nothing could overlap.
		signsFrom = max(now.Add(overlap).UnixNano(), cert.NotBefore.UnixNano())
	}
	if isRepeated {
		return reinstall(newest, issuer, signsFrom, now.UnixNano()), nil
	}
	issuer.SignsFromNs = signsFrom
	return true, add(company, issuer, now)
}

func parse(ders [][]byte) (certs []*x509.Certificate, err error) {
	if len(ders) > warden.CompanyCertsMax {
		return nil, warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "there are %d certificates; the limit is %d", len(ders), warden.CompanyCertsMax),
			"give only the new CA and the CAs above it")
	}
	for _, der := range ders {
		one, err := ca.ParseChain([][]byte{der})
		if err != nil {
			return nil, err
		}
		certs = append(certs, one...)
	}
	return certs, nil
}

// withKnown completes the chain of cert, because a signer may return the new CA alone. given has
// the admin's certificates, and known has the installed chain. A known certificate never replaces a
// given one, because the company may have reissued that CA and revoked its earlier certificate.
func withKnown(cert *x509.Certificate, given, known []*x509.Certificate) []*x509.Certificate {
	top := cert
	if above := ca.Above(cert, given); len(above) > 0 {
		top = above[len(above)-1]
	}
	return slices.Concat(given, ca.Above(top, known))
}

// findFor opens a sealed key, and returns it with the first certificate for it. The certificate is
// nil if there is none, or if sealed is empty.
func findFor(c *api.Cluster, sealed []byte, certs []*x509.Certificate) (*x509.Certificate, crypto.Signer, error) {
	if len(sealed) == 0 {
		return nil, nil, nil
	}
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return nil, nil, err
	}
	key, err := sealedkeys.OpenKey(ks, c.Id, sealed, identity.CompanyKeyPurpose)
	if err != nil {
		return nil, nil, err
	}
	for _, cert := range certs {
		if ca.SameKey(cert.PublicKey, key.Public()) {
			return cert, key, nil
		}
	}
	return nil, nil, nil
}

func notRequested(company *api.CompanyCA) error {
	why := "no certificate has the key of the cluster's request"
	if company.GetRequest() == nil {
		why = "the cluster has no request that waits for a certificate"
	}
	return warden.Hint(warden.Errorf(warden.CodeConflict, "", "%s", why),
		"have the output of `wardenctl identity company csr` signed. "+
			"A request ends with an installation, a request for other limits, `identity company rm`, the removal of a manager, or a restore")
}

// complete checks the CA's certificate, and fills in the fields that follow from it and its chain.
func complete(issuer *api.CompanyIssuer, cert *x509.Certificate, key crypto.Signer, others []*x509.Certificate, now time.Time) error {
	asked := ca.CompanyLimits{Domains: issuer.Requested.GetDomains(), ClientAuth: issuer.Requested.GetClientAuth()}
	authority, chain, err := ca.CheckCompany(cert, key, others, asked, now)
	if err != nil {
		return err
	}
	issuer.Chain = nil
	for _, link := range chain {
		issuer.Chain = append(issuer.Chain, link.Raw)
	}
	// The nodes and the store accept no longer chain.
	if _, err := ca.ParseAbove(issuer.Chain); err != nil {
		return err
	}
	issuer.Serial = serialText(cert.SerialNumber)
	issuer.SignedBy = signerOf(cert)
	issuer.NotAfterNs, issuer.ChainNotAfterNs = warden.Nanos(cert.NotAfter), warden.Nanos(authority.NotAfter)
	limits := authority.Limits
	issuer.Limits = &api.CompanyLimits{Domains: limits.Domains, ExcludedDomains: limits.Excluded, ClientAuth: limits.ClientAuth}
	if len(issuer.Crl) == 0 {
		issuer.Crl, err = authority.CRL(now)
	}
	return err
}

// signerOf returns the name of the certificate's issuer, with escape codes for what is invisible.
func signerOf(cert *x509.Certificate) string {
	name := cmp.Or(cert.Issuer.CommonName, cert.Issuer.String())
	if !warden.Printable(name) {
		name = strings.Trim(strconv.Quote(name), `"`)
	}
	return warden.Clip(name)
}

// reinstall replaces the installed CA by the result of its repeated installation.
func reinstall(installed, again *api.CompanyIssuer, signsFrom, now int64) (changed bool) {
	again.SignsFromNs = min(installed.SignsFromNs, signsFrom)
	// A task that reads its files only once is restarted if it is older than SignsFromNs.
	if !slices.EqualFunc(served(installed), served(again), (*x509.Certificate).Equal) {
		again.SignsFromNs = max(again.SignsFromNs, now)
	}
	if proto.Equal(installed, again) {
		return false
	}
	proto.Reset(installed)
	proto.Merge(installed, again)
	return true
}

// served returns the certificates that tasks send after their leaf.
func served(issuer *api.CompanyIssuer) []*x509.Certificate {
	chain, _ := parse(issuer.Chain) // The installation has parsed them.
	return slices.DeleteFunc(chain, ca.SelfSigned)
}

// add appends a new CA to the record, and ends the request.
func add(company *api.CompanyCA, issuer *api.CompanyIssuer, now time.Time) error {
	if issuer.SignsFromNs >= issuer.ChainNotAfterNs {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the chain expires at %s, before the overlap ends",
			warden.FormatNanos(issuer.ChainNotAfterNs)), "give a shorter --overlap")
	}
	company.Issuers = append(company.Issuers, issuer)
	company.Request = nil
	tidy(company, now)
	if indexOf(company, issuer.Serial) != len(company.Issuers)-1 {
		return warden.Hint(warden.Errorf(warden.CodeConflict, "", "an earlier company CA has the serial %s too", issuer.Serial),
			"have the CSR signed with a new serial, so that the company can revoke each CA by itself")
	}
	if len(company.Issuers) > warden.CompanyIssuersMax || proto.Size(company) > recordBytesMax {
		return warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "the cluster records at most %d company CAs that are still valid, in at most %d KiB",
			warden.CompanyIssuersMax, recordBytesMax>>10),
			"have the company revoke the replaced ones, and confirm each with `wardenctl identity company revoked SERIAL`")
	}
	return nil
}
