package companyleaf_test

import (
	"slices"
	"testing"

	"warden/api"
	"warden/internal/keys/companyleaf"
)

func TestNames(t *testing.T) {
	limits := &api.CompanyLimits{Domains: []string{"shop.example.org"}, ExcludedDomains: []string{"pay.shop.example.org"}}
	policy := &api.TaskPolicy{IdentityDns: []string{"*.example.org"}}
	zone := &api.Zone{TaskPolicy: policy}
	for _, c := range []struct {
		why    string
		limits *api.CompanyLimits
		zone   *api.Zone
		name   string
		want   bool
	}{
		{"both allow the name", limits, zone, "www.shop.example.org", true},
		{"the name is the domain itself", limits, zone, "shop.example.org", true},
		{"only the zone allows the name", limits, zone, "mail.example.org", false},
		{"only the CA allows the name", limits, &api.Zone{}, "www.shop.example.org", false},
		{"the chain excludes the name", limits, zone, "eu.pay.shop.example.org", false},
		{"a search domain makes it a service's host name", limits, zone, "db.svc.warden.internal.shop.example.org", false},
		{"the zone is guarded", limits, &api.Zone{TaskPolicy: policy, Guard: &api.ZoneGuard{}}, "www.shop.example.org", false},
		{"the zone is gone", limits, nil, "www.shop.example.org", false},
		{"no CA signs", nil, zone, "www.shop.example.org", false},
	} {
		got := companyleaf.Names(c.limits, c.zone, &api.TaskSpec{Identity: &api.TaskIdentity{DnsNames: []string{c.name}}})
		if slices.Contains(got, c.name) != c.want {
			t.Errorf("%s: Names(%s) = %q, want the name: %t", c.why, c.name, got, c.want)
		}
	}
}
