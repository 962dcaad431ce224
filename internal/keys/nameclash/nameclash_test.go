package nameclash_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warden/api"
	"warden/internal/keys/nameclash"
)

// zone returns a zone with the patterns, which spaces separate. The zone "vault" is guarded.
func zone(name, patterns string) *api.Zone {
	z := &api.Zone{Name: name, TaskPolicy: &api.TaskPolicy{IdentityDns: strings.Fields(patterns)}}
	if name == "vault" {
		z.Guard = &api.ZoneGuard{}
	}
	return z
}

// wantWarnings expects one warning for each text, and the text in that warning.
func wantWarnings(t *testing.T, call string, got []string, want ...string) {
	t.Helper()
	if want = slices.DeleteFunc(want, func(text string) bool { return text == "" }); !slices.EqualFunc(got, want, strings.Contains) {
		t.Errorf("%s = %q, want %q", call, got, want)
	}
}

func TestAChangeWarnsOfTheOverlapThatItBrings(t *testing.T) {
	for _, c := range []struct{ other, before, after, want string }{
		{"*.example.org", "", "*.shop.example.org", "*.example.org of zone b and *.shop.example.org of zone a overlap"},
		{"*.shop.example.org", "", "*.example.org", "*.example.org of zone a and *.shop.example.org of zone b overlap"},
		{"*.example.org", "", "a.b.example.org", "*.example.org of zone b and a.b.example.org of zone a"},
		{"db.example.org", "", "*.org", "*.org of zone a and db.example.org of zone b"},
		{"db.example.org", "", "db.example.org", "db.example.org of zone a and db.example.org of zone b"},
		{"*.example.org", "", "*.example.org", "*.example.org of zone a and *.example.org of zone b"},
		{"*.example.org", "", "example.org *.myexample.org", ""},
		{"example.org", "", "db.example.org", ""},
		{"", "", "*.example.org db.example.org", ""},
		{"*.example.org", "db.example.org", "db.example.org db.example.com", ""},
		{"*.example.org", "*.org", "*.shop.example.org", ""},
		{"db.example.org", "*.example.org", "*.org", ""},
		{"*.example.org", "a.example.org", "a.example.org b.example.org", "b.example.org of zone a"},
	} {
		before := zone("a", c.before)
		got := nameclash.OfChange([]*api.Zone{before, zone("b", c.other)}, before, zone("a", c.after), nil)
		wantWarnings(t, fmt.Sprintf("OfChange(%+v)", c), got, c.want)
	}
}

func TestACompanyCAWarnsOnlyOfItsOwnNames(t *testing.T) {
	limits := &api.CompanyLimits{Domains: []string{"shop.example.org"}, ExcludedDomains: []string{"hr.shop.example.org"}}
	for _, c := range []struct{ a, b, want string }{
		{"*.example.org", "a.shop.example.org b.shop.example.org", "*.example.org of zone a and a.shop.example.org of zone b"},
		{"*.example.org", "*.example.org", "*.example.org of zone b and *.example.org of zone a"},
		{"*.example.org", "db.example.org *.hr.shop.example.org", ""},
		{"*.shop.example.org", "shop.example.org", ""},
	} {
		wantWarnings(t, fmt.Sprintf("OfCompany(%+v)", c), nameclash.OfCompany([]*api.Zone{zone("a", c.a), zone("b", c.b)}, limits), c.want)
	}
}

func TestGuardedNamesBelongOutsideTheCompanysDomains(t *testing.T) {
	limits := &api.CompanyLimits{Domains: []string{"example.org"}}
	before, after := zone("vault", "a.example.org"), zone("vault", "a.example.org b.example.org c.example.com")
	wantWarnings(t, "OfCompany()", nameclash.OfCompany([]*api.Zone{after}, limits), "pose as a.example.org, b.example.org")
	wantWarnings(t, "OfChange()", nameclash.OfChange(nil, before, after, limits), "pose as b.example.org")
	wantWarnings(t, "OfChange(no company CA)", nameclash.OfChange(nil, before, after, nil))
}

func TestManyOverlapsFitOnOneScreen(t *testing.T) {
	var zones []*api.Zone
	for i := range 20 {
		zones = append(zones, zone(fmt.Sprint("z", i), "a.example.org b.example.org"))
	}
	wantWarnings(t, "OfChange()", nameclash.OfChange(zones, nil, zone("new", "*.org"), nil),
		"zone z0", "zone z1", "zone z2", "zone z3", "zone z4", "overlap too: new with z5, ")
}
