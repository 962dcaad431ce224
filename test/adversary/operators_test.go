package adversary

import (
	"context"
	"crypto"
	"crypto/tls"
	"errors"
	"net"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/door"
	"warden/join"
	"warden/test/testcluster"
	"warden/test/thief"
	"warden/tokens"
)

// invite returns an invitation for a new admin.
func (a *arena) invite(t *testing.T, name string) tokens.Token {
	t.Helper()
	out := a.m[0].Ctl("operator", "invite", name, "--role", "admin")
	invitation, err := tokens.ParseInvitation(regexp.MustCompile(tokens.InvitationPrefix + `\S+`).FindString(out))
	if err != nil {
		t.Fatal(err)
	}
	return invitation
}

// operatorKey returns a new key with its self-signed certificate.
func operatorKey(t *testing.T) (crypto.Signer, *tls.Certificate) {
	t.Helper()
	key, err := ca.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := door.SelfSigned(key)
	if err != nil {
		t.Fatal(err)
	}
	return key, cert
}

// login returns the certificate of the invited operator.
func (a *arena) login(t *testing.T, invitation tokens.Token) *tls.Certificate {
	t.Helper()
	key, cert := operatorKey(t)
	testcluster.Await(t, time.Minute, func() error {
		_, err := join.Login(t.Context(), a.m[0].Address, invitation, key, thief.DialFrom("127.97.1.1"))
		return err
	})
	return cert
}

// control returns a client that presents the certificate at a manager's door for operators.
func control(t *testing.T, at *testcluster.Host, cert *tls.Certificate) api.ControlClient {
	t.Helper()
	cc, err := grpc.NewClient("passthrough:///manager", grpc.WithTransportCredentials(door.Credentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return thief.Member{Cert: cert}.Dial(ctx, "", at.Address, warden.DoorControl)
		}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cc.Close() })
	return api.NewControlClient(cc)
}

// wantTold wants a new connection with the certificate to be refused with the code, and counted.
func (a *arena) wantTold(t *testing.T, at *testcluster.Host, cert *tls.Certificate, code warden.Code) {
	t.Helper()
	before := a.refusals(at, "control", code)
	testcluster.Await(t, time.Minute, func() error { // An election gives another code.
		_, err := control(t, at, cert).CreateZone(t.Context(), &api.CreateZoneRequest{Name: "planted"})
		if err == nil {
			t.Fatalf("a client that %s should refuse with [%s] has created a zone", at.Name, code)
		}
		if err = api.FromError(err); warden.CodeOf(err) != code {
			return err
		}
		return nil
	})
	a.counted(t, at, "control", code, before, 1)
}

// follow opens a stream of events. The returned function reads the stream to its end, and returns
// the names in the events and the error.
func follow(t *testing.T, client api.ControlClient) func() (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	events, err := client.Events(ctx, &api.EventsRequest{})
	if err == nil {
		_, err = client.WhoAmI(ctx, &api.WhoAmIRequest{})
	}
	if err != nil {
		t.Fatal(err)
	}
	return func() (names string, _ error) {
		for {
			e, err := events.Recv()
			if err != nil {
				return names, api.FromError(err)
			}
			names += e.Name + " "
		}
	}
}

// wrongDoors: strangers and nodes at the operators' door, an operator at the doors of nodes, and an
// invitation that is used to join.
func (a *arena) wrongDoors(t *testing.T) {
	m := a.m[0]
	_, stranger := operatorKey(t)
	a.wantTold(t, m, stranger, warden.CodeDenied)
	for _, h := range []*testcluster.Host{a.w[0], a.m[1]} {
		node, before := thief.Steal(t, h.State), a.refusals(m, "control", warden.CodeWrongRole)
		if node.Refused(m.Address, warden.DoorControl) == nil {
			t.Errorf("the leaf of %s stays at the operators' door", h.Name)
		}
		a.counted(t, m, "control", warden.CodeWrongRole, before, 1)
		signed, err := door.SelfSigned(node.Cert.PrivateKey.(crypto.Signer))
		if err != nil {
			t.Fatal(err)
		}
		a.wantTold(t, m, signed, warden.CodeDenied)
	}

	invitation, before := a.invite(t, "walker"), a.refusals(m, "join", warden.CodeWrongRole)
	if _, err := a.join("127.97.1.2", invitation, "invited"); warden.CodeOf(err) != warden.CodeWrongRole {
		t.Errorf("a join with an invitation = %v, want [wrong-role]", err)
	}
	key, _ := operatorKey(t)
	if _, err := join.Login(t.Context(), m.Address, a.token, key, thief.DialFrom("127.97.1.2")); warden.CodeOf(err) != warden.CodeWrongRole {
		t.Errorf("a login with a join token = %v, want [wrong-role]", err)
	}
	a.counted(t, m, "join", warden.CodeWrongRole, before, 2)

	admin := thief.Member{Cert: a.login(t, invitation)}
	for word, name := range map[string]string{"node": warden.DoorNode, "peer": warden.DoorPeer, "raft": warden.DoorRaft} {
		before := a.refusals(m, word, warden.CodeUnauthentic)
		if admin.Refused(m.Address, name) == nil {
			t.Errorf("an admin's key stays at %s", name)
		}
		a.counted(t, m, word, warden.CodeUnauthentic, before, 1)
	}
}

// removedOperator: an operator who holds a connection and a stream at each manager.
func (a *arena) removedOperator(t *testing.T) {
	cert := a.login(t, a.invite(t, "leaver"))
	var clients []api.ControlClient
	var ends []func() (string, error)
	for _, h := range a.m {
		client := control(t, h, cert)
		clients, ends = append(clients, client), append(ends, follow(t, client))
	}
	a.m[0].Ctl("operator", "rm", "leaver")
	a.m[0].Ctl("zone", "create", "afterwards")
	for i, h := range a.m {
		if _, err := clients[i].List(t.Context(), &api.ListRequest{Kind: api.Kind_KIND_ZONE, Local: true}); err == nil {
			t.Errorf("%s answers a removed operator", h.Name)
		}
		if names, err := ends[i](); warden.CodeOf(err) != warden.CodeDenied || strings.Contains(names, "afterwards") {
			t.Errorf("the stream at %s has the events %q and ends with %v, want [denied] before the next change", h.Name, names, err)
		}
		a.wantTold(t, h, cert, warden.CodeDenied)
	}
}

// replacedKey: the holder of a copy of a context, after the owner has renewed the key.
func (a *arena) replacedKey(t *testing.T) {
	invitation := a.invite(t, "copied")
	old := a.login(t, invitation)
	key, next := operatorKey(t)
	hash, err := ca.KeyHash(key.Public())
	if err == nil {
		_, err = control(t, a.m[0], old).RenewKey(t.Context(), &api.RenewKeyRequest{NextHash: hash[:]})
	}
	if err == nil {
		_, err = control(t, a.m[1], next).RenewKey(t.Context(), &api.RenewKeyRequest{})
	}
	if err != nil {
		t.Fatal(err)
	}
	a.m[0].Ctl("operator", "update", "copied", "--grant-add", "auditor") // waits for all managers
	a.wantTold(t, a.m[1], old, warden.CodeWrongKey)
	testcluster.Await(t, time.Minute, func() error {
		if out, _, _ := a.m[2].Try("status"); !strings.Contains(out, "operator copied: ALARM") {
			return errors.New(out)
		}
		return nil
	})
	a.m[0].Ctl("operator", "update", "copied", "--key-rm", invitation.ID)
	a.wantTold(t, a.m[1], next, warden.CodeDenied)
	if out, _, _ := a.m[0].Try("status"); strings.Contains(out, "operator copied") {
		t.Errorf("the alarm outlasts its key:\n%s", out)
	}
}

// cutOffManager: an operator who stays at a manager that could not learn of a removal.
func (a *arena) cutOffManager(t *testing.T) {
	m, cert := a.m[0], a.login(t, a.invite(t, "stayer"))
	end := follow(t, control(t, m, cert))
	for _, h := range a.m[1:] {
		h.Signal(syscall.SIGSTOP)
		defer h.Signal(syscall.SIGCONT)
	}
	start := time.Now()
	if _, err := end(); warden.CodeOf(err) != warden.CodeUnavailable || !strings.Contains(err.Error(), "no answer from a leader") {
		t.Errorf("the stream at a manager that is cut off ends with %v, want [unavailable] for want of a leader", err)
	}
	t.Logf("the stream ended after %s", time.Since(start))
	if _, err := control(t, m, cert).List(t.Context(), &api.ListRequest{Kind: api.Kind_KIND_ZONE, Local: true}); !strings.Contains(warden.HintOf(api.FromError(err)), "wardenctl status") {
		t.Errorf("a local read at a manager that is cut off = %v, want a refusal with a hint", err)
	}
}
