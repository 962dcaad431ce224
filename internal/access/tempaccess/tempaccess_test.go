package tempaccess

import (
	"errors"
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

// In a zone with managers, a caller whose access ends may take access to the host away from tasks,
// but may not give any.
func TestOpeningAZoneOfManagers(t *testing.T) {
	closed := &api.Zone{DeployOnManagers: true, HostNetworkForbidden: true,
		TaskPolicy: &api.TaskPolicy{Confinement: api.Confinement_CONFINEMENT_STRICT, Images: []string{"registry.example/*"}}}
	end := &End{Ns: 10}
	for name, open := range map[string]func(*api.Zone){
		"bind mounts":      func(z *api.Zone) { z.TaskPolicy.BindMounts = []string{"/run"} },
		"a capability":     func(z *api.Zone) { z.TaskPolicy.CapabilityAdd = []string{"SYS_ADMIN"} },
		"less confinement": func(z *api.Zone) { z.TaskPolicy.Confinement = api.Confinement_CONFINEMENT_UNSPECIFIED },
		"all images":       func(z *api.Zone) { z.TaskPolicy.Images = nil },
		"setuid":           func(z *api.Zone) { z.TaskPolicy.SetuidAllowed = true },
		"the host's /sys":  func(z *api.Zone) { z.TaskPolicy.HostSysAllowed = true },
		"propagation":      func(z *api.Zone) { z.TaskPolicy.PropagationAllowed = true },
		"the host network": func(z *api.Zone) { z.HostNetworkForbidden = false },
		"a host port":      func(z *api.Zone) { z.HostPorts = []*api.HostPort{{Protocol: api.Protocol_PROTOCOL_TCP, Port: 22}} },
	} {
		opened := api.Clone(closed)
		open(opened)
		if err := end.OpenZone(closed, opened); !strings.Contains(fmt.Sprint(err), "more access to their host") {
			t.Errorf("OpenZone(allowing %s) = %v, want a refusal", name, err)
		}
		if err := errors.Join(end.OpenZone(opened, closed), end.OpenZone(opened, opened), end.OpenZone(closed, closed)); err != nil {
			t.Errorf("OpenZone(forbidding %s, or no change) = %v, want nil", name, err)
		}
	}
	if err := end.OpenZone(nil, closed); !strings.Contains(fmt.Sprint(err), "allow deployers on managers") {
		t.Errorf("OpenZone(a new zone) = %v, want a refusal", err)
	}
	if err := (*End)(nil).OpenZone(nil, closed); err != nil {
		t.Errorf("OpenZone(by a lasting admin) = %v, want nil", err)
	}
}

func TestWhichTokensOutlastAnEnd(t *testing.T) {
	end := &End{Ns: 10}
	for want, token := range map[string]*api.Token{
		"<nil>":            {Role: api.Role_ROLE_WORKER, ExpiresNs: 10},
		"expires later":    {Role: api.Role_ROLE_WORKER, ExpiresNs: 11},
		"for a manager":    {Role: api.Role_ROLE_MANAGER, ExpiresNs: 10},
		"invite operators": {OperatorId: "alice", ExpiresNs: 10},
	} {
		if err := end.Write(nil, token); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Write(the new token %v) = %v, want %q", token, err, want)
		}
		if err := end.Write(token, token); err != nil {
			t.Errorf("Write(the stored token %v) = %v, want nil", token, err)
		}
	}
}

func TestOnlyAPromotionOutlastsAnEnd(t *testing.T) {
	worker, manager := &api.Node{DesiredRole: api.Role_ROLE_WORKER}, &api.Node{DesiredRole: api.Role_ROLE_MANAGER}
	for _, old := range []*api.Node{worker, manager} {
		for _, next := range []*api.Node{worker, manager} {
			promotes := old == worker && next == manager
			if err := (&End{Ns: 10}).Write(old, next); (err != nil) != promotes {
				t.Errorf("Write(%v, %v) = %v, want a refusal: %t", old, next, err, promotes)
			}
		}
	}
}
