package join_test

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/join"
	"warden/tokens"
)

func TestLoginChecksTheGrant(t *testing.T) {
	other := newCluster(t)
	for _, tc := range []struct {
		what  string
		alter func(*api.JoinGrant)
		want  warden.Code
	}{
		{"an honest grant", func(*api.JoinGrant) {}, ""},
		{"no operator", func(g *api.JoinGrant) { g.Operator = nil }, warden.CodeWrongKey},
		{"another key", func(g *api.JoinGrant) { g.Operator.Keys[0].Hash = make([]byte, 32) }, warden.CodeWrongKey},
		{"no root", func(g *api.JoinGrant) { g.Chain = nil }, warden.CodeWrongRoot},
		{"another root", func(g *api.JoinGrant) { g.Chain[0] = other.rootDER }, warden.CodeWrongRoot},
		{"a successor of the root", func(g *api.JoinGrant) {
			g.Managers = &api.ManagerList{OldRoots: []*api.OldRoot{{Cert: g.Chain[0]}}, RootCert: other.rootDER}
			g.Chain[0] = other.rootDER
		}, ""},
	} {
		c := newCluster(t)
		c.server.Login = func(_ context.Context, a join.Admission) (*api.JoinGrant, error) {
			g := &api.JoinGrant{Chain: [][]byte{c.rootDER}, Operator: &api.Operator{Keys: []*api.OperatorKey{{Hash: a.KeyHash[:]}}}}
			tc.alter(g)
			return g, nil
		}
		_, err := join.Login(t.Context(), c.serve(t, c.manager(t)), c.mint(t, tokens.Rule{Operator: "alice"}), newRequest(t).Key, nil)
		wantCode(t, tc.what, err, tc.want)
	}
}

func TestLoginAtTheWrongPlace(t *testing.T) {
	c, other := newCluster(t), newCluster(t)
	c.server.InvitationRefused = func(join.Admission, error) { t.Error("a stranger's refusal is reported as that of an invitation") }
	unknown := must[tokens.Token](t)(tokens.Mint(c.authority.RootHash()))
	for want, addr := range map[warden.Code]string{
		warden.CodeUnknownToken: c.serve(t, c.manager(t)), warden.CodeWrongRoot: other.serve(t, other.manager(t)),
	} {
		_, err := join.Login(t.Context(), addr, unknown, newRequest(t).Key, nil)
		if warden.CodeOf(err) != want || !strings.Contains(err.Error(), "invitation") || strings.Contains(err.Error()+warden.HintOf(err), "token") {
			t.Errorf("Login = %v (%s), want [%s] in words about invitations", err, warden.HintOf(err), want)
		}
	}
}

func TestInvitationServesNoNode(t *testing.T) {
	c := newCluster(t)
	refused := make(chan error, 8)
	c.server.InvitationRefused = func(_ join.Admission, err error) { refused <- err }
	addr, invitation := c.serve(t, c.manager(t)), c.mint(t, tokens.Rule{Operator: "alice"})
	req := newRequest(t)
	_, err := join.Join(t.Context(), addr, invitation, req, nil)
	wantCode(t, "a join", err, warden.CodeWrongRole)
	wantCode(t, "a withdrawal", join.Withdraw(t.Context(), addr, invitation, req, nil), warden.CodeWrongRole)
	req.Approve = true
	_, err = join.Join(t.Context(), addr, invitation, req, nil)
	wantCode(t, "an approval", err, warden.CodeWrongRole)

	conn := dialRaw(t, addr)
	both := conn.valid(t, invitation)
	both.Login, both.Approve, both.Hostname = true, true, ""
	conn.Write(frameOf(t, both))
	wantCode(t, "a login that is also an approval", readReply(t, conn).GetError().Err(), warden.CodeInvalid)
	if len(c.admitted) != 0 || len(refused) != 3 {
		t.Errorf("%d requests reached Admit and %d were reported, want 0 and 3", len(c.admitted), len(refused))
	}
}

func TestLoginWithAnIDTokenNeedsAVerifier(t *testing.T) {
	c := newCluster(t)
	_, err := join.AskIssuer(t.Context(), c.serve(t, c.manager(t)), c.authority.RootHash(), "corp", newRequest(t).Key, nil)
	wantCode(t, "AskIssuer", err, warden.CodeUnsupported)
}

func TestTurnedAway(t *testing.T) {
	answer := func(code warden.Code) error {
		c := newCluster(t)
		c.server.OIDC = func(context.Context, join.Admission, *api.OIDCRequest, func() error) (*api.JoinGrant, error) {
			return nil, warden.Errorf(code, "", "refused")
		}
		_, err := join.AskIssuer(t.Context(), c.serve(t, c.manager(t)), c.authority.RootHash(), "corp", newRequest(t).Key, nil)
		wantCode(t, "AskIssuer", err, code)
		return err
	}
	failed := func(op string) error {
		return warden.Recode(warden.CodeUnavailable, "", &net.OpError{Op: op, Err: net.ErrClosed})
	}
	for err, want := range map[error]bool{
		answer(warden.CodeLimited):                        true,
		answer(warden.CodeUnavailable):                    false,
		failed("read"):                                    true,
		failed("dial"):                                    false,
		warden.Recode(warden.CodeUnavailable, "", io.EOF): true,
		warden.Recode(warden.CodeTimeout, "", io.EOF):     false,
	} {
		if got := join.TurnedAway(err); got != want {
			t.Errorf("TurnedAway(%v [%s]) = %t, want %t", err, warden.CodeOf(err), got, want)
		}
	}
}
