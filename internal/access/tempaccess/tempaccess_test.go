package tempaccess

import (
	"fmt"
	"strings"
	"testing"

	"warden/api"
)

func TestTheEarlierOfKeyAndAdminGrantEndsTheAccess(t *testing.T) {
	keys := []*api.OperatorKey{{Id: "invited", ExpiresNs: 1}, {Id: "oidc", ExpiresNs: 20, Oidc: &api.OIDCLogin{}}}
	for _, c := range []struct {
		role, key  string
		ends, want int64
	}{{"admin", "invited", 0, 0}, {"admin", "invited", 30, 30}, {"admin", "oidc", 0, 20}, {"admin", "oidc", 10, 10}, {"admin", "oidc", 30, 20},
		{"auditor", "invited", 10, 0}} {
		end := Of(&api.Operator{Keys: keys, Grants: []*api.Grant{{Role: c.role, EndsNs: c.ends}}}, c.key)
		if (end == nil) != (c.want == 0) || end != nil && end.Ns != c.want {
			t.Errorf("Of(%s until %d, key %s) = %v, want %d", c.role, c.ends, c.key, end, c.want)
		}
	}
}

func TestWhatOutlastsAnEnd(t *testing.T) {
	end := &End{Ns: 10}
	for _, r := range []any{&api.RotateCARequest{RootCert: []byte{1}}, &api.RotateCARequest{Data: []byte{1}}, &api.ApproveKeyRequest{},
		&api.IssueIdentityRequest{}} {
		if end.Call(r) == nil {
			t.Errorf("Call(%T) allows the call", r)
		}
	}
	if err := end.Call(&api.RotateCARequest{}); err != nil {
		t.Errorf("Call(a rotation to the cluster's own key) = %v", err)
	}
	locked := &api.Cluster{Autolock: true, UnlockRecipient: []byte{1}}
	for want, next := range map[string]*api.Cluster{
		"<nil>":                   locked,
		"turn autolock off":       {},
		"set the unlock key":      {Autolock: true, UnlockRecipient: []byte{2}},
		"add a backup recipient":  {BackupRecipients: []*api.BackupRecipient{{Id: "a"}}},
		"add or change an issuer": {OidcIssuers: []*api.OIDCIssuer{{Name: "mine"}}},
	} {
		if err := end.Write(locked, next); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Write(%v) = %v, want %q", next, err, want)
		}
	}
}
