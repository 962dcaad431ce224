package policy_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/policy"
)

var rights = []policy.Right{policy.View, policy.Logs, policy.Read, policy.Deploy, policy.Drain, policy.Maintain,
	policy.Audit, policy.Administer, policy.TakeBackups}

func TestTheManualHasTheTableOfRoles(t *testing.T) {
	want := "\n| role | applies to |"
	for _, right := range rights {
		want += " " + string(right) + " |"
	}
	want += "\n|" + strings.Repeat("---|", 2+len(rights)) + "\n"
	for _, role := range policy.Roles() {
		want += "| `" + role.Name + "` | " + map[bool]string{true: "zones", false: "the cluster"}[role.Zoned] + " |"
		for _, right := range rights {
			want += map[bool]string{true: " yes |", false: " |"}[slices.Contains(role.Rights, right)]
		}
		want += "\n"
		if i := slices.IndexFunc(role.Rights, func(r policy.Right) bool { return !slices.Contains(rights, r) }); i >= 0 {
			t.Errorf("the right %s of the role %s has no column", role.Rights[i], role.Name)
		}
	}
	page, err := os.ReadFile("../docs/reference/roles.md")
	if err != nil || !strings.Contains(string(page), want+"\n") {
		t.Errorf("docs/reference/roles.md (%v) lacks this table:%s", err, want)
	}
}

func grant(text string) *api.Grant {
	role, zones, _ := strings.Cut(text, ":")
	return &api.Grant{Role: role, Zones: strings.FieldsFunc(zones, func(r rune) bool { return r == ',' })}
}

func TestHolds(t *testing.T) {
	for _, c := range []struct {
		grant *api.Grant
		right policy.Right
		zone  string
		want  bool
	}{
		{grant("deployer:dev,prod"), policy.Deploy, "prod", true},
		{grant("deployer:dev"), policy.Deploy, "prod", false},
		{grant("deployer:prod"), policy.Maintain, "prod", false},
		{grant("deployer:prod"), policy.Deploy, "", false},
		{&api.Grant{Role: policy.Deployer, Zones: []string{""}}, policy.Deploy, "", false},
		{grant("auditor"), policy.View, "prod", true},
		{grant("auditor"), policy.View, "", true},
		{grant("auditor"), policy.Deploy, "", false},
		{grant("unknown"), policy.View, "", false},
	} {
		if got := policy.Holds([]*api.Grant{c.grant}, c.right, c.zone); got != c.want {
			t.Errorf("Holds(%v, %s, %q) = %t, want %t", c.grant, c.right, c.zone, got, c.want)
		}
	}
}

// Each call is listed with the roles that may make it, apart from those that only admins may make.
func TestWhoMayCallWhat(t *testing.T) {
	want := map[string]string{
		"none viewer observer drainer deployer maintainer backup auditor admin": "ExportKey RenewKey ReportRefusal WhoAmI",
		"viewer observer drainer deployer maintainer auditor admin":             "Browse Events ExplainPlacement IdentityStatus Images List Status Usage VerifyZone",
		"deployer maintainer admin": "AcceptEmptyVolumes Attach BackUpVolume CheckPlan Copy CreateConfig CreateNetwork CreateSecret CreateService " +
			"CreateVolume DiagnoseNetwork Exec LogIn MoveVolumes PushCharter ReadCharter RebalanceService " +
			"RemoveConfig RemoveNetwork RemoveSecret RemoveService RemoveTask RemoveVolume ResolveImage RestoreVolume " +
			"RollBackService RotateConfig RotateSecret ScaleService SignalTask Top UpdateConfig UpdateSecret UpdateService",
		"maintainer admin":                   "ApproveNode CreateToken RevokeToken",
		"drainer maintainer admin":           "RemoveNode UpdateNode",
		"observer deployer maintainer admin": "Logs",
		"auditor admin":                      "CheckAudit ExportAudit RevocationList SearchAudit",
		"backup admin":                       "CreateBackup",
		"":                                   "ResetTime Info Init Join Leave Reconnect Unlock SetGuard RemoveLocalVolume",
	}
	for _, names := range want {
		for name := range strings.FieldsSeq(names) {
			if !slices.ContainsFunc(policy.Actions(), func(action string) bool { return strings.HasSuffix(action, "/"+name) }) {
				t.Errorf("%s is listed, but is no action", name)
			}
		}
	}
	for _, action := range policy.Actions() {
		var allowed []string
		for _, text := range []string{"none", "viewer:prod", "observer:prod", "drainer:prod", "deployer:prod", "maintainer:prod", "backup", "auditor", "admin"} {
			if g := grant(text); policy.Permit("alice", []*api.Grant{g}, action, "") == nil {
				allowed = append(allowed, g.Role)
			}
		}
		name, roles := action[strings.LastIndex(action, "/")+1:], "admin"
		for who, names := range want {
			if slices.Contains(strings.Fields(names), name) {
				roles = who
			}
		}
		if got := strings.Join(allowed, " "); got != roles {
			t.Errorf("%s is open to %q, want %q", name, got, roles)
		}
		if system := policy.Decide(policy.Subject{Kind: policy.KindSystem, Name: "rotation"}, action, ""); system.Allow != (name == "RemoveNode") {
			t.Errorf("%s by the system: %+v", name, system)
		}
		if views := policy.Decide(policy.Subject{Kind: policy.KindSystem, Name: "views"}, action, ""); views.Allow != (name == "List") {
			t.Errorf("%s for the views of zones: %+v", name, views)
		}
	}
	if err := policy.Permit("alice", []*api.Grant{grant("admin")}, "/warden.v1.Control/Destroy", ""); warden.CodeOf(err) != warden.CodeDenied {
		t.Errorf("Permit(an admin's unknown call) = %v, want [denied]", err)
	}
}

// The grant that a refusal names is enough, and the refusal speaks of no method. No hint makes an
// admin, or gives a grant for good.
func TestARefusalNamesTheGrantThatHelps(t *testing.T) {
	helps := func(check func([]*api.Grant) error) {
		t.Helper()
		err := check(nil)
		if err == nil || strings.Contains(warden.HintOf(err), "ssh://") {
			return
		}
		_, text, offers := strings.Cut(strings.TrimSuffix(warden.HintOf(err), " --for 1h`"), "`wardenctl operator update alice --grant-add ")
		if text == policy.Admin {
			t.Errorf("the refusal %q has the hint %q, which makes an admin", err, warden.HintOf(err))
		} else if !offers {
			text = policy.Admin
		}
		if warden.CodeOf(err) != warden.CodeDenied || !strings.Contains(err.Error(), "the grant "+text+" is missing") ||
			strings.Contains(err.Error(), "/") || check([]*api.Grant{grant(text)}) != nil {
			t.Errorf("the refusal %q has the hint %q, want one that helps", err, warden.HintOf(err))
		}
	}
	for _, zone := range []string{"prod", ""} {
		for _, right := range rights {
			if policy.Require("alice", nil, right, zone) == nil {
				t.Errorf("Require(no grants, %s, %q) = nil, want a refusal", right, zone)
			}
			helps(func(g []*api.Grant) error { return policy.Require("alice", g, right, zone) })
		}
		for _, action := range policy.Actions() {
			helps(func(g []*api.Grant) error { return policy.Permit("alice", g, action, zone) })
		}
	}
}

// A refusal names the zone of the request, or else the only zone that the operator sees.
func TestARefusalNamesTheLikelyZone(t *testing.T) {
	for _, c := range []struct{ grant, zone, want string }{
		{"viewer:dev", "prod", "deployer:prod"},
		{"viewer:dev", "", "deployer:dev"},
		{"viewer:dev", "no zone", "deployer:dev"},
		{"viewer:dev,prod", "", "deployer:ZONE"},
	} {
		err := policy.Permit("alice", []*api.Grant{grant(c.grant)}, api.Control_CreateService_FullMethodName, c.zone)
		if err == nil || !strings.Contains(err.Error(), "the grant "+c.want+" is missing") {
			t.Errorf("Permit(%s, zone %q) = %v, want that %s is missing", c.grant, c.zone, err, c.want)
		}
	}
}
