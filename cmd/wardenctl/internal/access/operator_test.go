package access

import (
	"slices"
	"testing"
	"time"

	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/settings"
	"warden/cmd/wardenctl/internal/ui"
)

func TestParseGrants(t *testing.T) {
	got := api.GrantsText(parseGrants([]string{"Deployer: prod, test", " admin ", "viewer:"}))
	if want := "deployer:prod,test admin viewer:"; got != want {
		t.Errorf("parseGrants = %q, want %q", got, want)
	}
}

func TestShellWords(t *testing.T) {
	got := shellWords([]string{"m1.example:2377", "[fd00::1]:2377", "$(reboot):1", "a b:1", "--name:1", "a;b:1", ""})
	if want := []string{"m1.example:2377", `"[fd00::1]:2377"`}; !slices.Equal(got, want) {
		t.Errorf("shellWords = %q, want %q", got, want)
	}
}

// `operator ls` filters by zone and role, and counts each operator's keys and invitations. A grant
// for the whole cluster matches a zone filter too.
func TestOperatorListing(t *testing.T) {
	now := time.Unix(100, 0)
	operators := []*api.Operator{
		{Id: "3", Name: "carol", Grants: parseGrants([]string{"auditor"}),
			Keys: []*api.OperatorKey{{ExpiresNs: now.UnixNano()}, {ExpiresNs: now.UnixNano() + 1}}},
		{Id: "1", Name: "alice", Grants: parseGrants([]string{"deployer:prod"})},
		{Id: "2", Name: "bob", Grants: parseGrants([]string{"viewer:test"})},
	}
	for filter, want := range map[string][]string{
		"zone=prod":   {"alice: 1 invited", "carol: 1 renewing, 1 expired"},
		"role=Viewer": {"bob: none"},
	} {
		f, err := opt.ParseFilters([]string{filter}, "zone", "role")
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for rows := range operatorListing(operators, map[string][]*api.Token{"1": {{}}}, f, ui.ShortID, now).Rows {
			for _, r := range rows {
				got = append(got, r["Name"].(string)+": "+r["Keys"].(string))
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("operator ls --filter %s = %q, want %q", filter, got, want)
		}
	}
}

func parseGrants(texts []string) (grants []*api.Grant) {
	for _, text := range texts {
		grants = append(grants, settings.ParseGrant(text))
	}
	return grants
}
