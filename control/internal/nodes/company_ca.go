package nodes

import (
	"fmt"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

// This file says what the host of a removed node can use towards the company's clients: a manager
// has the keys of company CAs, and a worker has company certificates. It reads only the tombstone
// and the cluster's record, so a repeated or late call gives the same report. Pure.

// companyCAsShown bounds the company CAs that a report names.
const companyCAsShown = 5

// companyCAsOf returns the valid company CAs whose keys the host has, the newest first. A worker
// has none.
func companyCAsOf(company *api.CompanyCA, t *api.Tombstone, now time.Time) []*api.CompanyIssuer {
	return slices.DeleteFunc(company.Unexpired(now.UnixNano()), func(issuer *api.CompanyIssuer) bool { return !issuer.KnownTo(t) })
}

// companyLeavesEnd returns when the company certificates of a compromised worker expire at the
// latest, if the lifetime of SVIDs has not been shortened. It returns the zero time if the worker
// had no SVID, if the record has no company CA that could have signed for it, or if the view does
// not show all zones.
func companyLeavesEnd(v *store.View, t *api.Tombstone) time.Time {
	if !mayHaveStolenLeaves(t) || !v.SeesAllZones() {
		return time.Time{}
	}
	var lastCA int64
	for _, issuer := range v.Cluster().GetCompanyCa().Unexpired(t.RemovedNs) {
		if issuer.SignsFromNs <= t.RemovedNs {
			lastCA = max(lastCA, issuer.NotAfterNs)
		}
	}
	if lastCA == 0 {
		return time.Time{}
	}
	return time.Unix(0, min(lastCA, t.RemovedNs+int64(v.Cluster().SVIDLifetime(nil))))
}

func mayHaveStolenLeaves(t *api.Tombstone) bool {
	return t.Compromised && t.HadIdentity && !t.WasManager
}

func (c *credentials) addCompany(v *store.View, t *api.Tombstone, now time.Time) {
	if len(companyCAsOf(v.Cluster().GetCompanyCa(), t, now)) > 0 {
		c.add("company CA key", "valid for any name of the CA's domains until the company revokes the CA, or the CA expires")
	}
	const leaves = "company certificates of tasks"
	const lasting = "A new workload CA does not withdraw them; only the company's revocation of the company CA does"
	if end := companyLeavesEnd(v, t); !end.IsZero() {
		c.add(leaves, "valid until "+warden.FormatTime(end)+" at the latest, unless SVIDs had a longer lifetime before. "+lasting)
	}
	// The view hides the cluster's settings, so this line must not depend on them.
	allowsNames := len(v.Zone(t.Zone).GetTaskPolicy().GetIdentityDns()) > 0
	if !v.SeesAllZones() && mayHaveStolenLeaves(t) && allowsNames {
		c.add(leaves, "if the cluster has a company CA, valid for as long as an SVID lasts. "+lasting)
	}
}

// companyTodo returns the steps for the company CAs and the request that a removed manager knows.
func companyTodo(company *api.CompanyCA, t *api.Tombstone, now time.Time) (todo []string) {
	if company == nil {
		return nil
	}
	known := companyCAsOf(company, t, now)
	if slices.Contains(known, company.Newest()) {
		todo = append(todo, "replace the company CA, whose key the removed manager knows: run `wardenctl identity company csr`, "+
			"and install the company's answer. The CA keeps signing until then")
	}
	for _, issuer := range known[:min(len(known), companyCAsShown)] {
		todo = append(todo, "have the company revoke "+issuer.Text()+" when that CA has stopped signing, "+
			"and run `wardenctl identity company revoked "+issuer.Serial+"`")
	}
	if further := len(known) - companyCAsShown; further > 0 {
		todo = append(todo, fmt.Sprintf("do the same for the earlier company CAs (%d), which `wardenctl identity company` lists", further))
	}
	return append(todo, "the removed manager knows the key of each earlier request: "+
		"if the company has signed one and you never installed that CA, have the company revoke it")
}

// companySteps is companyTodo for a report that fits on a screen.
func companySteps(company *api.CompanyCA, t *api.Tombstone, now time.Time) []string {
	switch known := companyCAsOf(company, t, now); {
	case slices.Contains(known, company.Newest()):
		return []string{"Replace the company CA, and have the company revoke it: `wardenctl identity company csr`"}
	case len(known) > 0:
		return []string{"Have the company revoke each exposed CA in `wardenctl identity company`."}
	}
	return nil
}
