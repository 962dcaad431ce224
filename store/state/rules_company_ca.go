package state

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// This file checks the company CA in the cluster's record, and marks the CAs whose keys a removed
// manager has. Package companyca checks the certificates, because a rule must not change with the
// version of a library.

const (
	companyBytesMax  = warden.CommandBytes / 2 // of the whole record; package companyca stays below
	companyDERMax    = 4 * warden.CertBytesMax // bytes of a chain, a CSR or a revocation list
	companySerialMax = 128                     // digits
	companyTextMax   = 255                     // bytes of a domain or of a signer's name
)

// ruleCompanyCA checks the company CA, and sets ExposedNs in each of its issuers.
func ruleCompanyCA(x *tx, old, next *api.Cluster) error {
	company := next.GetCompanyCa()
	if next.GetApplyVersion() < warden.CompanyCAVersion || company == nil {
		return nil
	}
	if err := checkCompanyCA(company); err != nil {
		return warden.Wrap("the company CA", err)
	}
	// The request may have been planned before a removal that has left the record unchanged.
	if r := company.Request; r != nil && !bytes.Equal(r.Csr, old.GetCompanyCa().GetRequest().GetCsr()) {
		for t := range every[*api.Tombstone](x.txn, api.Kind_KIND_TOMBSTONE) {
			if next.HasKeysKnownTo(t) {
				return warden.Errorf(warden.CodeConflict, "", "a removed manager could learn the key of the request for a company CA")
			}
		}
	}
	for _, issuer := range company.Issuers {
		was := old.GetCompanyCa().Find(issuer)
		if issuer.GetExposure() < was.GetExposure() {
			return invalid("the company CA with the serial %s cannot lose the mark of its exposure", issuer.Serial)
		}
		issuer.ExposedNs = was.GetExposedNs()
		if issuer.Exposure != api.CompanyExposure_COMPANY_EXPOSURE_NONE {
			issuer.ExposedNs = cmp.Or(issuer.ExposedNs, x.now)
		}
	}
	return nil
}

func checkCompanyCA(company *api.CompanyCA) error {
	if len(company.Issuers) > warden.CompanyIssuersMax || proto.Size(company) > companyBytesMax {
		return warden.Errorf(warden.CodeTooLarge, "", "its record may have at most %d CAs and %d KiB",
			warden.CompanyIssuersMax, companyBytesMax>>10)
	}
	serials := map[string]bool{}
	for _, issuer := range company.Issuers {
		if err := checkCompanyIssuer(issuer); err != nil {
			return err
		}
		if serials[issuer.Serial] {
			return invalid("two CAs have the serial %s", issuer.Serial)
		}
		serials[issuer.Serial] = true
	}
	r := company.Request
	if r == nil {
		return nil
	}
	return cmp.Or(
		checkBytes("the CSR", r.Csr, companyDERMax),
		checkBytes("the sealed key of the request", r.SealedKey, sealedKeyMax),
		checkRequestedLimits(r.Limits))
}

func checkCompanyIssuer(i *api.CompanyIssuer) error {
	serial := i.GetSerial()
	isHex := serial != "" && strings.Trim(serial, "0123456789ABCDEF") == ""
	hasPartsForSigning := len(i.GetSealedKey()) > 0 || i.GetChainNotAfterNs() != 0 || i.GetLimits() != nil || i.GetRequested() != nil
	switch {
	case !isHex || len(serial) > companySerialMax:
		return invalid("a serial must have 1 to %d digits of 0-9 and A-F", companySerialMax)
	case i.NotAfterNs <= 0 || i.SignsFromNs < 0:
		return invalid("the times of a CA are out of range")
	case i.Exposure < api.CompanyExposure_COMPANY_EXPOSURE_NONE || i.Exposure > api.CompanyExposure_COMPANY_EXPOSURE_STOLEN:
		return invalid("the exposure of a CA is unknown")
	case len(i.Crl) > companyDERMax:
		return invalid("a revocation list is too long")
	case hasPartsForSigning && !i.Active():
		return invalid("a CA without a chain can have neither a key nor limits")
	}
	if err := warden.CheckText("the name of the signer", i.SignedBy, companyTextMax); err != nil || !i.Active() {
		return err
	}
	return cmp.Or(
		checkBytes("the chain", slices.Concat(i.Chain...), companyDERMax),
		checkBytes("the sealed key", i.SealedKey, sealedKeyMax),
		checkCompanyLimits(i.Limits),
		checkRequestedLimits(i.Requested))
}

// checkRequestedLimits also bounds the number of domains. The limits of an installed CA can have
// more, because its chain may split a requested domain.
func checkRequestedLimits(l *api.CompanyLimits) error {
	if len(l.GetDomains()) > warden.CompanyDomainsMax {
		return warden.Errorf(warden.CodeTooLarge, "", "a request may have at most %d domains", warden.CompanyDomainsMax)
	}
	return checkCompanyLimits(l)
}

func checkCompanyLimits(l *api.CompanyLimits) error {
	if len(l.GetDomains()) == 0 {
		return invalid("its limits name no domain")
	}
	for _, domain := range slices.Concat(l.Domains, l.ExcludedDomains) {
		if err := warden.CheckText("a domain", domain, companyTextMax); err != nil {
			return err
		}
	}
	return nil
}

// exposeCompanyCA marks the company CAs that the host of a removed manager has, and drops the
// request, whose key that host has too. It runs at the end of the command, which may itself write
// the cluster's record. old is nil at the removal.
//
// The record gets a new version. A change that was planned before the removal therefore fails, and
// cannot install the dropped key.
func exposeCompanyCA(x *tx, old, t *api.Tombstone) {
	if x.version() < warden.CompanyCAVersion || !t.GetWasManager() {
		return
	}
	exposure := api.CompanyExposure_COMPANY_EXPOSURE_REMOVED
	if t.GetCompromised() {
		exposure = api.CompanyExposure_COMPANY_EXPOSURE_STOLEN
	}
	isRemoval := old == nil
	x.after = append(x.after, func(x *tx) error {
		c := x.cluster()
		if c.GetCompanyCa() == nil {
			return nil
		}
		next := api.Clone(c)
		if isRemoval {
			next.CompanyCa.Request = nil
		}
		for _, issuer := range next.CompanyCa.Issuers {
			if isRemoval || issuer.KnownTo(t) {
				issuer.Exposure = max(issuer.Exposure, exposure)
				issuer.ExposedNs = cmp.Or(issuer.ExposedNs, x.now)
			}
		}
		if !proto.Equal(c.CompanyCa, next.CompanyCa) {
			x.store(api.Kind_KIND_CLUSTER, c, next)
		}
		return nil
	})
}
