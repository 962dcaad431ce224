package dispatcher

import (
	"time"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/identity"
	"warden/internal/keys/companyleaf"
	"warden/store"
)

// companyPart is what the company CA adds to one request. The zero value adds nothing.
type companyPart struct {
	tasks   []string // the IDs of the tasks that get a company certificate
	issuer  *api.CompanyIssuer
	signer  *identity.CompanySigner // nil if tasks is empty, or if the CA does not open
	failure error                   // why the CA does not open
}

// companyPart returns the company CA's part of the next request.
func (i *identifier) companyPart(v *store.View, now time.Time) (part companyPart) {
	part.issuer = v.Cluster().GetCompanyCa().Signing(now.UnixNano())
	if part.issuer == nil {
		return part
	}
	zone := v.Zone(i.s.peer.Zone)
	// A task that must stop stays listed. Otherwise a node that has not heard of the stop would ask
	// for a new SVID, to drop the company certificate.
	for _, task := range v.TasksByNode(i.s.peer.NodeID) {
		if identity.Holds(task) && len(companyleaf.Names(part.issuer.Limits, zone, task.Spec)) > 0 {
			part.tasks = append(part.tasks, task.Id)
		}
	}
	if len(part.tasks) == 0 {
		return part
	}
	part.signer, part.failure = i.s.d.svids.openCompany(v.Cluster(), part.issuer)
	if part.failure != nil {
		i.warnOfCompany(part.issuer, part.failure)
	}
	return part
}

// chain returns IdentifyRequest.CompanyChain. A CA that does not open has none, so that nodes do
// not trade valid certificates for a failure.
func (p companyPart) chain() [][]byte {
	if p.signer == nil {
		return nil
	}
	return p.signer.Chain
}

// signCompany returns the company certificate for the key of a listed task, or why there is none.
func (i *identifier) signCompany(part companyPart, v *store.View, key *api.TaskKey, now time.Time) (cert []byte, failure string) {
	if part.failure != nil {
		return nil, part.failure.Error()
	}
	cert, err := part.signer.Sign(v, i.s.peer.NodeID, key, now)
	if err != nil {
		i.warnOfCompany(part.issuer, err)
		return nil, err.Error()
	}
	return cert, ""
}

// warnOfCompany logs the first failure of a company CA, for all sessions together.
func (i *identifier) warnOfCompany(issuer *api.CompanyIssuer, err error) {
	if last := i.s.d.svids.failedCompany.Swap(issuer); last.GetSerial() != issuer.Serial {
		i.s.d.cfg.Logger.Warn("the company CA cannot sign; tasks get their SVIDs without a company certificate", "error", err)
	}
}

// openCompany returns the opened form of one of c's company CAs.
func (s *svids) openCompany(c *api.Cluster, issuer *api.CompanyIssuer) (*identity.CompanySigner, error) {
	if last := s.company.Load(); last != nil && proto.Equal(last.Issuer, issuer) {
		return last, nil
	}
	signer, err := identity.OpenCompany(c, issuer)
	s.company.Store(signer)
	return signer, err
}

// untilOverlapEnds returns the time from now until another company CA signs, but at most
// identifyPeriod.
func untilOverlapEnds(company *api.CompanyCA, now int64) time.Duration {
	if next := company.NextStart(now); next != 0 {
		return min(time.Duration(next-now), identifyPeriod)
	}
	return identifyPeriod
}
