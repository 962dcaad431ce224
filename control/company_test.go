package control_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
	"warden/test/companytest"
)

func companyRequest() *api.UpdateClusterRequest {
	limits := &api.CompanyLimits{Domains: []string{"shop.example.org"}}
	return &api.UpdateClusterRequest{CompanyCa: &api.CompanyChange{Of: &api.CompanyChange_Request{Request: limits}}}
}

// installCompanyCA lets the admin request and install a company CA.
func (w staffed) installCompanyCA() {
	w.must("ada", "UpdateCluster", companyRequest())
	certs := companytest.New(w.t, time.Now()).Sign(w.t, w.store.View().Cluster().CompanyCa.Request.Csr, time.Now(), time.Hour)
	install := &api.CompanyChange_Install{Install: &api.CompanyInstall{Certs: certs}}
	w.must("ada", "UpdateCluster", &api.UpdateClusterRequest{CompanyCa: &api.CompanyChange{Of: install}})
}

func TestRefusedChangesOfTheCompanyCA(t *testing.T) {
	w, mixed := newWorld(t), companyRequest()
	mixed.ReleaseBrake = true
	_, err := call(t.Context(), w.Server, "UpdateCluster", mixed)
	wantError(t, "with another field", err, warden.CodeInvalid, "cannot change settings")
	_, err = call(t.Context(), w.Server, "UpdateCluster", &api.UpdateClusterRequest{CompanyCa: &api.CompanyChange{}})
	wantError(t, "without a change", err, warden.CodeInvalid, "names no change")

	gone := storetest.Manager(warden.NewID())
	gone.Hostname = "gone"
	w = newWorld(t, gone)
	storetest.Propose(t, w.store, store.Put(&api.Tombstone{Id: gone.Id, Hostname: gone.Hostname, Role: gone.Role, WasManager: true}, 0),
		store.Delete(w.store.View().Node(gone.Id)))
	_, err = call(t.Context(), w.Server, "UpdateCluster", companyRequest())
	wantError(t, "during an eviction", err, warden.CodeConflict, "removal is not finished")
	c := api.Clone(w.store.View().Cluster())
	c.RotatedIndex = w.store.View().ManagerEvicted()
	storetest.Propose(t, w.store, store.Put(c, c.Meta.Version))
	do[*api.ChangeReply](t, w.Server, "UpdateCluster", companyRequest())
}

func TestARequestWarnsOfLostClientAuthentication(t *testing.T) {
	w := newStaffed(t)
	issuer := storetest.CompanyIssuer("01", time.Now().UnixNano())
	issuer.Limits.ClientAuth = true
	c := api.Clone(w.store.View().Cluster())
	c.CompanyCa = &api.CompanyCA{Issuers: []*api.CompanyIssuer{issuer}}
	storetest.Propose(t, w.store, store.Put(c, c.Meta.Version))
	wantText(t, "the warnings", w.must("ada", "UpdateCluster", companyRequest()).(*api.ChangeReply).Warnings, "add --client-auth")
}

func TestEachChangeOfTheCompanyCAHasItsAuditAction(t *testing.T) {
	w := newStaffed(t)
	w.installCompanyCA()
	serial := w.store.View().Cluster().CompanyCa.Newest().Serial
	for _, change := range []*api.CompanyChange{
		{Of: &api.CompanyChange_Remove{Remove: true}},
		{Of: &api.CompanyChange_Revoked{Revoked: serial}},
	} {
		w.must("ada", "UpdateCluster", &api.UpdateClusterRequest{CompanyCa: change})
	}
	records, _, err := searched(t, w.world, &api.SearchAuditRequest{})
	var actions []string
	for _, r := range records {
		if strings.Contains(r.Action, "company") {
			actions = append(actions, r.Action)
		}
	}
	want := []string{"request company CA", "install company CA", "remove company CA", "forget revoked company CA"}
	if err != nil || !slices.Equal(actions, want) {
		t.Errorf("the audit log has %q, %v, want %q", actions, err, want)
	}
}

func TestWhoSeesWhatOfTheCompanyCA(t *testing.T) {
	w := newCompanyCache(t, func(*api.Service, []*api.Task) {})
	w.installCompanyCA()
	w.must("ada", "UpdateCluster", companyRequest())
	c := api.Clone(w.store.View().Cluster())
	c.CompanyCa.Newest().Exposure = api.CompanyExposure_COMPANY_EXPOSURE_STOLEN
	storetest.Propose(t, w.store, store.Put(c, c.Meta.Version))

	status := func(who string) *api.IdentityStatusReply {
		return w.must(who, "IdentityStatus", &api.IdentityStatusRequest{}).(*api.IdentityStatusReply)
	}
	all, zoned := status("ada"), status("vic")
	if all.CompanyCa.Request == nil || all.CompanyCa.Newest().Exposure == 0 {
		t.Errorf("an admin gets %v, want the request and the exposure", all.CompanyCa)
	}
	issuer := zoned.CompanyCa.Newest()
	if zoned.CompanyCa.Request != nil || issuer.Exposure != 0 || issuer.ExposedNs != 0 || issuer.Requested != nil {
		t.Errorf("a viewer of one zone gets %v, want neither the request nor the exposure", zoned.CompanyCa)
	}
	if len(issuer.Crl) == 0 || issuer.Limits == nil || !slices.Equal(zoned.CompanyServices, []string{"cache"}) {
		t.Errorf("a viewer of the service's zone gets %v, want the list, the limits and the service", zoned)
	}
	moved := api.Clone(w.store.View().Operator(staffID("vic")))
	moved.Grants = typedGrants("viewer:lab")
	storetest.Propose(t, w.store, store.Put(moved, moved.Meta.Version))
	if got := status("vic").CompanyServices; len(got) > 0 {
		t.Errorf("a viewer of another zone gets the services %q", got)
	}

	for what, reply := range map[string]proto.Message{
		"IdentityStatus": all,
		"List":           w.must("ada", "List", &api.ListRequest{Kind: api.Kind_KIND_CLUSTER}).(proto.Message),
	} {
		sent, _ := proto.Marshal(reply)
		hasKey := bytes.Contains(sent, c.CompanyCa.Request.SealedKey) || bytes.Contains(sent, c.CompanyCa.Newest().SealedKey)
		if hasKey || !bytes.Contains(sent, issuer.Crl) {
			t.Errorf("%s has a sealed key, or lacks the company CA", what)
		}
	}
}
