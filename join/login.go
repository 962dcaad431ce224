package join

import (
	"context"
	"crypto"
	"crypto/x509"
	"net"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/tokens"
)

const inviteAgain = "ask an admin for a new invitation: `wardenctl operator invite NAME`"

// A login shares its protocol with a join. These errors replace those that speak of join tokens.
var (
	errUnknownInvitation = warden.Hint(warden.Errorf(warden.CodeUnknownToken, "", "this cluster has no such invitation: it was removed, or it expired or was revoked more than a day ago"), inviteAgain)
	errRootReplaced      = warden.Hint(warden.Errorf(warden.CodeWrongRoot, "", "the root CA that the invitation names was replaced"), inviteAgain)
	errOtherRoot         = warden.Hint(warden.Errorf(warden.CodeWrongRoot, "verifying the manager", "the manager does not have the root CA that the invitation names"),
		"check that the address belongs to the cluster that invited you. If it does, "+inviteAgain)
)

// Login uses an invitation to make key a key of the invited operator. Only a CSR for the key is
// sent. Login waits at most JoinTimeout, and does not retry. dial is as for Join.
//
// The returned grant is authentic. Its chain holds only the cluster's current root, which is the
// root that the invitation pins or a successor. Its operator has only the new key.
//
// Errors: CodeUnknownToken, CodeUsedUp, CodeExpired, CodeRevoked and CodeWrongRoot for an
// invitation that cannot be used; otherwise as for Join.
// After a lost reply it is safe to retry with the same key, at any manager.
func Login(ctx context.Context, addr string, invitation tokens.Token, key crypto.Signer, dial func(ctx context.Context, addr string) (net.Conn, error)) (*api.JoinGrant, error) {
	grant, manager, err := ask(ctx, addr, invitation, Request{Key: key, login: true}, dial)
	if err == nil {
		err = checkLogin(grant, manager.root, key.Public())
	}
	if err != nil {
		return nil, warden.Wrap("logging in at "+addr, err)
	}
	return grant, nil
}

// checkLogin checks that the grant confirms the key pub, and names the pinned root or a successor.
func checkLogin(g *api.JoinGrant, pinned *x509.Certificate, pub crypto.PublicKey) error {
	const op = "checking the grant"
	hash, err := ca.KeyHash(pub)
	if err != nil {
		return warden.Wrap(op, err)
	}
	switch keys := g.GetOperator().GetKeys(); {
	case len(keys) != 1 || !keys[0].Accepts(hash[:]):
		return warden.Errorf(warden.CodeWrongKey, op, "the grant does not confirm the operator's key")
	case len(g.GetChain()) != 1 || !g.GetManagers().Leads(pinned.Raw, g.Chain[0]):
		return warden.Errorf(warden.CodeWrongRoot, op, "the grant's root is not the root that the invitation names")
	}
	return nil
}

// login answers a login that has proven its token. The operator's clock is not compared with the
// manager's, because no certificate is issued.
func (s *Server) login(ctx context.Context, t *attempt, r *api.JoinRequest) (*api.JoinGrant, error) {
	if s.Login == nil {
		return nil, warden.Errorf(warden.CodeUnsupported, "", "this door takes no invitations")
	}
	csr, err := ca.ParseCSR(r.Csr)
	if err != nil {
		return nil, err
	}
	t.a.KeyHash, t.reached = csr.KeyHash, true
	return s.Login(ctx, t.a)
}
