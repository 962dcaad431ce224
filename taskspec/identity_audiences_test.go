package taskspec_test

import (
	"fmt"
	"strings"
	"testing"

	"warden"
	"warden/taskspec"
)

// Audiences must be well-formed, sorted and within the limits, which allow a zone more of them than
// a service. Two audiences of a service must not share a file name.
func TestAudiences(t *testing.T) {
	many := func(n int) (all []string) {
		for i := range n {
			all = append(all, fmt.Sprintf("a%03d", i))
		}
		return all
	}
	longest := strings.Repeat("a", warden.AudienceBytes)
	for _, c := range []struct {
		audiences     []string
		service, zone string // a part of the error, or "" for none
	}{
		{many(warden.AudiencesMax), "", ""},
		{many(warden.AudiencesMax + 1), "the limit", ""},
		{many(warden.ZoneAudiencesMax), "the limit", ""},
		{many(warden.ZoneAudiencesMax + 1), "the limit", "the limit"},
		{[]string{longest}, "", ""},
		{[]string{longest + "a"}, "the limit", "the limit"},
		{[]string{"a/b", "a:b"}, "a_b.jwt", ""},
		{[]string{"b", "a"}, "out of order", "out of order"},
		{[]string{""}, "not an audience", "not an audience"},
		{[]string{"a\nb"}, "not an audience", "not an audience"},
		{[]string{"a,b"}, "not an audience", "not an audience"},
		{[]string{"*"}, "not an audience", "not an audience"},
	} {
		for i, err := range []error{taskspec.CheckAudiences(c.audiences), taskspec.CheckZoneAudiences(c.audiences)} {
			if want := []string{c.service, c.zone}[i]; (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("check %d of %.20q = %v, want %q", i, c.audiences, err, want)
			}
		}
	}
}

func TestTokenFile(t *testing.T) {
	for audience, want := range map[string]string{
		"sts.amazonaws.com": "sts.amazonaws.com.jwt", "api://AzureADTokenExchange": "api___AzureADTokenExchange.jwt", "../key.pem": ".._key.pem.jwt",
	} {
		if got := taskspec.TokenFile(audience); got != want {
			t.Errorf("TokenFile(%q) = %q, want %q", audience, got, want)
		}
	}
	if got := len(taskspec.TokenFile(strings.Repeat("/", warden.AudienceBytes))); got > 255 {
		t.Errorf("the longest name of a token's file has %d bytes, want at most 255", got)
	}
}
