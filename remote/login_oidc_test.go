package remote

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"warden/ca"
)

func TestWhichContextALoginWithoutAddressesUses(t *testing.T) {
	c := newCluster(t)
	c.start(ca.RoleManager)
	f := c.login(nil)
	add := func(name, cluster, issuer string) {
		stored := must(f.Read("a"))
		stored.ClusterID, stored.Issuer, stored.Operator = cluster, issuer, "shop"
		if err := cmp.Or(f.add(t.Context(), name, stored), f.Use(name)); err != nil {
			t.Fatal(err)
		}
	}
	want := func(name string, l OIDCLogin, text string) {
		t.Helper()
		l.Issuer = cmp.Or(l.Issuer, "corp")
		renewed, found, err := f.earlierLogin(name, l)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%q at %s", renewed, found.ClusterID)
		}
		if !strings.Contains(got, text) {
			t.Errorf("earlierLogin(%q, %+v) = %s, want %s", name, l, got, text)
		}
	}
	want("", OIDCLogin{}, "the first login needs")
	add("prod", "one", "corp")
	want("", OIDCLogin{Operator: "ops"}, `"" at one`)
	want("second", OIDCLogin{}, `"" at one`)
	add("staging", "two", "corp")
	want("", OIDCLogin{}, `"staging" at two`)
	want("", OIDCLogin{Chosen: "prod"}, `"prod" at one`)
	want("staging", OIDCLogin{Chosen: "prod"}, `"staging" at two`)
	want("prdo", OIDCLogin{}, "several clusters")
	want("", OIDCLogin{Chosen: "prdo"}, "there is no context")
	want("", OIDCLogin{Chosen: "a"}, "the first login needs")
	want("second", OIDCLogin{Chosen: "prod"}, `"" at one`)
	add("job", "one", "forge")
	want("", OIDCLogin{}, "several contexts")
	want("", OIDCLogin{Issuer: "forge", Chosen: "prod"}, `"job" at one`)
}
