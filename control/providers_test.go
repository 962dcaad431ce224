package control_test

import (
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// newBoundWorld returns a world whose operator "shop" has the bindings as release 0.4 stored them.
func newBoundWorld(t *testing.T, bindings []string) *world {
	t.Helper()
	w := newWorld(t)
	w.warns(t, "AddIssuer", &api.AddIssuerRequest{Issuer: &api.OIDCIssuer{Name: "corp", Url: "http://127.0.0.1:5999", ClientId: "c"}})
	shop := &api.Operator{Id: warden.NewID(), Name: "shop", OidcBindings: bindings}
	if _, err := w.store.Propose(t.Context(), storetest.Command(store.Put(shop, 0))); err != nil {
		t.Fatal(err)
	}
	return w
}

func TestRemovingAMailAddressRemovesItsSpellings(t *testing.T) {
	type list = []string
	const upper, mixed, lower = "corp:email=KIM@example.org", "corp:email=Kim@example.org", "corp:email=kim@example.org"
	others := list{lower + ",hd=example.org", "corp:email=\u212aim@example.org", "corp:sub=Kim"}
	for name, c := range map[string]struct{ stored, added, remove, want, warnings list }{
		"both new":         {added: list{mixed, lower}, remove: list{mixed}, warnings: list{lower + " is removed"}},
		"both named":       {added: list{mixed, lower}, remove: list{mixed, lower}},
		"a third spelling": {added: list{lower}, remove: list{upper}, warnings: list{lower + " is removed"}},
		"the stored one":   {stored: list{mixed}, added: list{lower}, remove: list{mixed}, warnings: list{lower + " is removed"}},
		"the new one":      {stored: list{mixed}, added: list{lower}, remove: list{lower}, warnings: list{mixed + " is removed"}},
		"both stored":      {stored: list{mixed, lower}, remove: list{mixed}, want: list{lower}, warnings: list{"--oidc-rm"}},
		"other bindings":   {added: append(list{lower, "corp:sub=kim"}, others...), remove: list{lower, "corp:sub=kim"}, want: others},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBoundWorld(t, c.stored)
			do[*api.ChangeReply](t, w.Server, "UpdateOperator", &api.UpdateOperatorRequest{Reference: "shop", AddOidcBindings: c.added})
			w.warns(t, "UpdateOperator", &api.UpdateOperatorRequest{Reference: "shop", RemoveOidcBindings: c.remove}, c.warnings...)
			if got := w.store.View().OperatorByName("shop").OidcBindings; !slices.Equal(got, c.want) {
				t.Errorf("the bindings after removing %q = %q, want %q", c.remove, got, c.want)
			}
		})
	}
}

func TestAStoredBindingWidensOnlyOnRequest(t *testing.T) {
	stored, added := []string{"corp:groups=shop"}, []string{"corp:groups=ops"}
	w := newBoundWorld(t, stored)
	update := func(add, remove, want []string, warnings ...string) {
		t.Helper()
		r := &api.UpdateOperatorRequest{Reference: "shop", AddOidcBindings: add, RemoveOidcBindings: remove}
		w.warns(t, "UpdateOperator", r, warnings...)
		if got := w.store.View().OperatorByName("shop").WideOidcBindings; !slices.Equal(got, want) {
			t.Errorf("the wide bindings after %v = %q, want %q", r, got, want)
		}
	}
	update(stored, nil, nil, "--oidc-rm")
	update(added, nil, added)
	update(nil, added, nil)
	update(stored, stored, stored)
	update(stored, nil, stored)
}

func TestWarningsOfTokensThatCloudsRefuse(t *testing.T) {
	const aws, google = "sts.amazonaws.com", "https://iam.googleapis.com/projects/1/locations/global/workloadIdentityPools/a/providers/b"
	w, domain := newWorld(t), strings.Repeat("d", 60)
	create := func(name, audience string, warnings ...string) {
		t.Helper()
		r := newService(name, "pci", 0)
		r.Spec.Task.Identity = &api.TaskIdentity{Audiences: []string{audience}}
		w.warns(t, "CreateService", r, warnings...)
	}
	do[*api.ChangeReply](t, w.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: "pci", AudiencesAdd: []string{aws, google}})
	w.warns(t, "UpdateCluster", &api.UpdateClusterRequest{TrustDomain: domain, IdentityIssuer: new("https://id.example")})
	longest := strings.Repeat("a", 127-len("spiffe://"+domain+"/zone/pci/service/"))
	create(longest+"a", aws)
	w.warns(t, "UpdateCluster", &api.UpdateClusterRequest{IdentityIssuer: new("https://id.example:8443")}, "no issuer with a port")
	create("app", aws, "no issuer with a port")
	create(longest, google)
	create(longest+"b", google, "128 bytes")
}
