// Package tempaccess keeps a caller whose access ends from making a way into the cluster that works
// afterwards. Such a caller has logged in with an ID token, or is an admin only by a grant that
// ends. Without these rules, a person whom the provider has removed could stay.
//
// The package is pure. The apply calls it, so its results for a released apply version must never
// change.
package tempaccess

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/policy"
	"warden/taskspec"
)

// End is the end of a caller's access. A nil End refuses nothing.
type End struct {
	Ns        int64
	who, what string
}

// Of returns the end of the access that the operator has with the key, or nil if that access lasts.
// o must not have grants that have ended.
func Of(o *api.Operator, keyID string) (end *End) {
	if key := o.Key(keyID); key.GetOidc() != nil {
		end = &End{key.GetExpiresNs(), "a login with OIDC", "the login"}
	}
	if policy.Holds(o.LastingGrants(), policy.Administer, "") {
		return end
	}
	for _, g := range o.GetGrants() {
		if g.GetRole() == policy.Admin && (end == nil || g.GetEndsNs() < end.Ns) {
			end = &End{g.GetEndsNs(), "an admin whose grant ends", "the grant"}
		}
	}
	return end
}

// Write checks the change of a record from old, which may be nil, to next. Errors: CodeDenied.
func (e *End) Write(old, next proto.Message) error {
	if e == nil {
		return nil
	}
	return e.refuse(e.inRecord(old, next))
}

// Call checks the requests that bring a key of the caller's choice. Write cannot refuse them,
// because the removal of a node changes the same fields. Errors: CodeDenied.
func (e *End) Call(request any) error {
	if e == nil {
		return nil
	}
	return e.refuse(inRequest(request))
}

// OpenZone checks the change of a zone that afterwards allows deployers on managers. old may be
// nil. The caller may have a deployer's lasting key, and a mount of the daemon's socket would make
// that deployer an admin. Errors: CodeDenied.
func (e *End) OpenZone(old, next *api.Zone) error {
	switch {
	case e == nil:
		return nil
	case !old.GetDeployOnManagers():
		return e.refuse("allow deployers on managers")
	case widensHostAccess(old, next):
		return e.refuse("give tasks more access to their host in a zone that allows deployers on managers")
	}
	return nil
}

// widensHostAccess reports whether next lets tasks do anything to their host that old forbids.
func widensHostAccess(old, next *api.Zone) bool {
	was, now := old.GetTaskPolicy().Values(), next.GetTaskPolicy().Values()
	addedPorts := api.ChangeHostPorts(next.GetHostPorts(), old.GetHostPorts(), nil)
	return adds(was.BindMounts, now.BindMounts) ||
		adds(was.Capabilities(), now.Capabilities()) ||
		(was.Strict && !now.Strict) ||
		(!runsHostPrograms(was) && runsHostPrograms(now)) ||
		(!was.Setuid && now.Setuid) ||
		(!was.HostSys && now.HostSys) ||
		(!was.Propagation && now.Propagation) ||
		(api.ForbidsHostNetwork(old) && !api.ForbidsHostNetwork(next)) ||
		len(addedPorts) > 0
}

// runsHostPrograms reports whether tasks may have the image that reads the host's own files.
func runsHostPrograms(p taskspec.Policy) bool {
	return slices.Contains(p.AllowedImages(), taskspec.AnyImage) || slices.Contains(p.Images, warden.HostImage)
}

// ManagerEnters checks the move of a manager into a zone that allows deployers on managers. The
// caller may still activate a manager that is there already: a lasting admin has put that manager
// within reach, and whoever drains a server to patch it must be able to undo the drain. Errors:
// CodeDenied.
func (e *End) ManagerEnters() error {
	if e == nil {
		return nil
	}
	return e.refuse("move a manager to a zone that allows deployers on managers")
}

// refuse takes words that complete "may not …". The functions below return them, or "" if nothing
// outlasts the end.
func (e *End) refuse(action string) error {
	if action == "" {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeDenied, "", "%s may not %s, because the effect would outlast %s", e.who, action, e.what),
		"run the command at a manager's socket, or as an invited admin whose grant has no end")
}

func (e *End) inRecord(old, next proto.Message) string {
	switch next := next.(type) {
	case *api.Token:
		switch {
		case old != nil:
			return "" // A stored token can only be revoked.
		case next.GetOperatorId() != "":
			return "invite operators"
		case next.GetRole() != api.Role_ROLE_WORKER:
			return "mint a token for a manager"
		case next.GetExpiresNs() > e.Ns:
			return "mint a token that expires later"
		}
	case *api.Node:
		// Root on a manager's host is an admin.
		if was, _ := old.(*api.Node); next.GetDesiredRole() == api.Role_ROLE_MANAGER && was.GetDesiredRole() != api.Role_ROLE_MANAGER {
			return "promote a node"
		}
	case *api.Operator:
		was, _ := old.(*api.Operator)
		return e.inOperator(was, next)
	case *api.Cluster:
		was, _ := old.(*api.Cluster)
		return inCluster(was, next)
	}
	return ""
}

func (e *End) inOperator(old, next *api.Operator) string {
	switch {
	case old == nil:
		return "create or invite operators"
	case adds(old.GetOidcBindings(), next.GetOidcBindings()), adds(old.GetWideOidcBindings(), next.GetWideOidcBindings()):
		return "bind claims"
	case adds(old.GetSubjects(), next.GetSubjects()):
		return "bind subjects"
	case slices.ContainsFunc(next.GetGrants(), func(g *api.Grant) bool {
		return (g.GetEndsNs() == 0 || g.GetEndsNs() > e.Ns) && isNew(old.GetGrants(), g)
	}):
		// The caller may have a lasting key of that operator.
		return "add a grant that ends later or never"
	}
	return ""
}

// isNew reports whether g is anything else than one of the grants, with the same zones or fewer.
func isNew(grants []*api.Grant, g *api.Grant) bool {
	return !slices.ContainsFunc(grants, func(had *api.Grant) bool {
		return had.Compare(g) == 0 && !adds(had.GetZones(), g.GetZones())
	})
}

func inCluster(old, next *api.Cluster) string {
	switch {
	case slices.ContainsFunc(next.GetOidcIssuers(), func(i *api.OIDCIssuer) bool { return !proto.Equal(i, old.OIDCIssuer(i.GetName())) }):
		return "add or change an issuer"
	case adds(old.BackupKeyIDs(), next.BackupKeyIDs()):
		return "add a backup recipient"
	case len(next.GetUnlockRecipient()) > 0 && !bytes.Equal(old.GetUnlockRecipient(), next.GetUnlockRecipient()):
		return "set the unlock key"
	case old.GetAutolock() && !next.GetAutolock():
		return "turn autolock off"
	case next.AuditRetention() < old.AuditRetention():
		return "shorten the retention of the audit log"
	}
	return ""
}

func inRequest(request any) string {
	switch r := request.(type) {
	case *api.RotateCARequest:
		if len(r.GetRootCert())+len(r.GetData()) > 0 {
			return "bring a CA"
		}
	case *api.ApproveKeyRequest:
		return "approve a key for a node"
	case *api.IssueIdentityRequest:
		return "issue certificates for outside hosts"
	}
	return ""
}

func adds(old, next []string) bool {
	return slices.ContainsFunc(next, func(s string) bool { return !slices.Contains(old, s) })
}
