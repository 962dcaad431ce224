package join

import (
	"context"
	"crypto"
	"errors"
	"net"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/tokens"
)

// A login with an ID token has no secret that both sides know. The request's proof and the reply's
// MAC therefore count for nothing. The pinned root alone proves the manager (I2), and the token is
// sent only after the handshake has checked that root.

var (
	errOtherRootHash = warden.Hint(warden.Errorf(warden.CodeWrongRoot, "verifying the manager", "the manager does not have the root CA with this hash"),
		"check the address. An admin gets the current command from `wardenctl oidc ls --format '{{.Login}}'`")
)

// AskIssuer returns the record of an OIDC issuer and the ID of the cluster whose root certificate
// has the SHA-256 sum root. dial is as for Join. Errors: CodeNotFound; otherwise as for LoginOIDC.
func AskIssuer(ctx context.Context, addr string, root [32]byte, name string, key crypto.Signer,
	dial func(ctx context.Context, addr string) (net.Conn, error)) (*api.JoinGrant, error) {
	grant, _, err := ask(ctx, addr, tokens.Token{RootHash: root}, Request{Key: key, oidc: &api.OIDCRequest{Issuer: name}}, dial)
	if err == nil && grant.GetOidcIssuer().GetName() != name {
		err = warden.Errorf(warden.CodeInvalid, "checking the answer", "it does not describe the issuer")
	}
	return grant, warden.Wrap("logging in at "+addr, err)
}

// LoginOIDC is like Login, with an ID token in place of an invitation.
//
// Errors: CodeUnauthentic, CodeExpired, CodeUsedUp, CodeWrongCluster and CodeWrongKey for a token
// that cannot be used; CodeDenied and CodeAmbiguous unless it matches one operator; otherwise as
// for Login. After a lost reply it is safe to retry with the same token and key, at any manager.
func LoginOIDC(ctx context.Context, addr string, root [32]byte, r *api.OIDCRequest, key crypto.Signer,
	dial func(ctx context.Context, addr string) (net.Conn, error)) (*api.JoinGrant, error) {
	grant, manager, err := ask(ctx, addr, tokens.Token{RootHash: root}, Request{Key: key, oidc: r}, dial)
	if err == nil {
		err = checkLogin(grant, manager.root, key.Public())
	}
	if err != nil {
		return nil, warden.Wrap("logging in at "+addr, err)
	}
	return grant, nil
}

// parseOIDC is the part of ParseRequest for a login with an ID token. It drops the other fields.
func parseOIDC(r *api.JoinRequest) (*api.JoinRequest, error) {
	badIssuer := warden.CheckName("issuer", r.Oidc.Issuer) != nil
	badOperator := r.Oidc.Operator != "" && warden.CheckName("operator", r.Oidc.Operator) != nil
	badCSR := len(r.Csr) == 0 || len(r.Csr) > warden.CSRBytesMax
	if badIssuer || badOperator || badCSR {
		return nil, warden.Errorf(warden.CodeInvalid, "parsing join request", "the issuer, the operator or the CSR is malformed")
	}
	return &api.JoinRequest{Csr: r.Csr, Oidc: r.Oidc}, nil
}

// loginOIDC answers a request with the field oidc.
func (s *Server) loginOIDC(ctx context.Context, t *attempt, r *api.JoinRequest) (*api.JoinGrant, error) {
	t.a.Login = true
	if s.OIDC == nil {
		return nil, warden.Errorf(warden.CodeUnsupported, "", "this door takes no ID tokens")
	}
	csr, err := ca.ParseCSR(r.Csr)
	if err != nil {
		return nil, err
	}
	// A provider that is down must not count against the address, from which nodes may join, too.
	t.a.KeyHash, t.reached = csr.KeyHash, true
	return s.OIDC(ctx, t.a, r.Oidc, func() (err error) {
		if s.Limiter != nil {
			err = s.Limiter.proven(t.a.IP)
			t.proven = err == nil
		}
		return err
	})
}

// TurnedAway reports whether the error may come from a manager that has too many attempts. Such a
// manager says so, or ends the connection before it answers.
func TurnedAway(err error) bool {
	switch warden.CodeOf(err) {
	case warden.CodeLimited:
		return true
	case warden.CodeUnavailable:
		failed, isNet := errors.AsType[*net.OpError](err)
		neverConnected := isNet && failed.Op == "dial"
		return !neverConnected && !Refused(err)
	}
	return false
}
