package oidcrule

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// A key from an ID token must leave its holder no way into the cluster that works after the key has
// ended. Otherwise a person whom the provider has removed could stay. The functions in this file
// name such a way with words that complete "may not …", or return "".

// Refuse returns the denial of what would outlast the key, or nil if what is empty.
func Refuse(what string) error {
	if what == "" {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeDenied, "", "a login with OIDC may not %s, because the effect would outlast the login", what),
		"run the command at a manager's socket, or as an admin who has logged in with an invitation")
}

// LastingWrite checks the change of a record from old, which may be nil, to next.
func LastingWrite(key *api.OperatorKey, old, next proto.Message) string {
	switch next := next.(type) {
	case *api.Token:
		switch {
		case old != nil: // A token can only be revoked.
		case next.GetOperatorId() != "":
			return "invite operators"
		case next.GetRole() != api.Role_ROLE_WORKER:
			return "mint a token for a manager"
		case next.GetExpiresNs() > key.GetExpiresNs():
			return "mint a token that expires after its key"
		}
	case *api.Node:
		// Root on a manager's host is an admin.
		if was, _ := old.(*api.Node); next.GetDesiredRole() == api.Role_ROLE_MANAGER && was.GetDesiredRole() != api.Role_ROLE_MANAGER {
			return "promote a node"
		}
	case *api.Operator:
		was, _ := old.(*api.Operator)
		return lastingInOperator(was, next)
	case *api.Cluster:
		was, _ := old.(*api.Cluster)
		return lastingInCluster(was, next)
	}
	return ""
}

func lastingInOperator(old, next *api.Operator) string {
	switch {
	case old == nil:
		return "create or invite operators"
	case adds(old.GetOidcBindings(), next.GetOidcBindings()):
		return "bind claims"
	case adds(old.GetSubjects(), next.GetSubjects()):
		return "bind subjects"
	case slices.ContainsFunc(next.GetGrants(), func(g *api.Grant) bool { return isNew(old.GetGrants(), g) }):
		// The caller may have a lasting key of that operator.
		return "add grants"
	}
	return ""
}

// isNew reports whether g is anything else than one of the grants, with the same zones or fewer.
func isNew(grants []*api.Grant, g *api.Grant) bool {
	return !slices.ContainsFunc(grants, func(had *api.Grant) bool {
		narrowed := api.Shallow(had)
		narrowed.Zones = g.GetZones()
		return !adds(had.GetZones(), g.GetZones()) && proto.Equal(narrowed, g)
	})
}

func lastingInCluster(old, next *api.Cluster) string {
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

// LastingCall checks the requests that bring a key of the caller's choice. A record cannot tell
// these changes from those that the removal of a node makes.
func LastingCall(request any) string {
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
