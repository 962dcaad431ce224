package clusterkeys

import (
	"bytes"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/identity"
	"warden/internal/keys/companyca"
	"warden/store"
	"warden/store/storetest"
	"warden/test/companytest"
)

func TestCompanyCAOpensAfterARotationOfTheKeyset(t *testing.T) {
	removed := storetest.Manager(warden.NewID())
	c := newCluster(t, storetest.Manager(warden.NewID()), removed)
	now := time.Now()
	err := c.keys.changeCluster(t.Context(), tester, "install company CA", func(record *api.Cluster) error {
		must[bool](t)(companyca.Request(record, &api.CompanyLimits{Domains: []string{"shop.example.org"}}, now))
		certs := companytest.New(t, now).Sign(t, record.CompanyCa.Request.Csr, now, time.Hour)
		_, err := companyca.Install(record, &api.CompanyInstall{Certs: certs}, now)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	before := c.store.View().Cluster()
	tombstone := &api.Tombstone{Id: removed.Id, Hostname: removed.Hostname, Role: removed.Role, Zone: removed.Zone}
	storetest.Propose(t, c.store, store.Put(tombstone, 0), store.Delete(c.store.View().Node(removed.Id)))
	c.keys.Resume(t.Context())

	after := c.store.View().Cluster()
	issuer := after.CompanyCa.Signing(now.UnixNano())
	if _, err := identity.OpenCompany(after, issuer); err != nil || bytes.Equal(issuer.SealedKey, before.CompanyCa.Newest().SealedKey) {
		t.Errorf("OpenCompany = %v, want a key that is sealed anew and opens", err)
	}
	if issuer.Exposure != api.CompanyExposure_COMPANY_EXPOSURE_REMOVED {
		t.Errorf("the exposure after the rotation = %s, want that of a removal", issuer.Exposure)
	}
}
