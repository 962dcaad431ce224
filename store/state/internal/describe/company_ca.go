package describe

import (
	"bytes"
	"encoding/asn1"
	"time"

	"warden/api"
)

// CompanyChanges adds what a command has changed in the company CA. A record leaves out the other
// CAs, because a cluster can have hundreds. Either argument may be nil.
func (f *Facts) CompanyChanges(old, next *api.CompanyCA) {
	if was, is := old.GetRequest(), next.GetRequest(); !bytes.Equal(was.GetCsr(), is.GetCsr()) {
		f.Add("company_ended_key_hash", keyHashOfCSR(was.GetCsr()))
		f.Add("company_request_key_hash", keyHashOfCSR(is.GetCsr()))
		f.Add("company_request_domains", is.GetLimits().GetDomains()...)
		f.Flag("company_request_client_auth", is.GetLimits().GetClientAuth())
	}
	var installed, recorded, stopped, forgotten []*api.CompanyIssuer
	exposed := map[api.CompanyExposure][]*api.CompanyIssuer{}
	for _, is := range next.GetIssuers() {
		was := old.Find(is)
		switch {
		case was == nil && is.Active():
			installed = append(installed, is)
		case was == nil:
			recorded = append(recorded, is)
		case was.Active() && !is.Active():
			stopped = append(stopped, is)
		}
		if is.GetExposure() != was.GetExposure() {
			exposed[is.Exposure] = append(exposed[is.Exposure], is)
		}
	}
	for _, was := range old.GetIssuers() {
		if next.Find(was) == nil {
			forgotten = append(forgotten, was)
		}
	}
	f.Add("company_installed", Texts(installed, companyText)...)
	if len(installed) > 0 {
		newest := installed[len(installed)-1]
		f.digest("company_cert", newest.Chain[0])
		f.Add("company_signs_from", TimeText(newest.SignsFromNs))
		f.Add("company_domains", newest.Limits.GetDomains()...)
		f.Flag("company_client_auth", newest.Limits.GetClientAuth())
	}
	f.Add("company_recorded", Texts(recorded, companyText)...)
	f.Add("company_stopped", Texts(stopped, companyText)...)
	f.Add("company_forgotten", Texts(forgotten, companyText)...)
	f.Add("company_known", Texts(exposed[api.CompanyExposure_COMPANY_EXPOSURE_REMOVED], companyText)...)
	f.Add("company_stolen", Texts(exposed[api.CompanyExposure_COMPANY_EXPOSURE_STOLEN], companyText)...)
}

// companyText returns "SERIAL EXPIRY SIGNER". A restore parses the text, and needs the exact expiry
// to find the CA in its backup.
func companyText(i *api.CompanyIssuer) string {
	return i.GetSerial() + " " + time.Unix(0, i.GetNotAfterNs()).UTC().Format(time.RFC3339Nano) + " " + i.GetSignedBy()
}

// keyHashOfCSR returns the SHA-256 sum of the public key (SPKI) in a CSR, or "" if der is no CSR.
// It does not use crypto/x509, whose checks change with the version of Go.
func keyHashOfCSR(der []byte) string {
	var csr struct {
		Info struct{ Version, Subject, PublicKey asn1.RawValue } // RFC 2986, section 4.1
	}
	if _, err := asn1.Unmarshal(der, &csr); err != nil {
		return ""
	}
	return digestText(csr.Info.PublicKey.FullBytes)
}
