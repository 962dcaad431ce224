package history

import (
	"context"
	"crypto"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/door"
	"warden/internal/access/idtoken"
	"warden/join"
	"warden/store"
	"warden/test/oidctest"
	"warden/tokens"
)

// desk is the zone in which operators work. It has no nodes, so no grant gets in the way of a
// promotion.
const desk = "desk"

// operatorCallsMax is the number of calls after which an operator is removed and replaced.
const operatorCallsMax = 25

// briefGrantMax limits how long a grant with an end lasts, so that calls come on both sides of the
// end.
const briefGrantMax = 300 * time.Millisecond

// The grants that an operator gets in turn.
const (
	deploys   = "deployer:" + desk
	views     = "viewer:" + desk
	observes  = "observer:" + desk
	elsewhere = "viewer:" + warden.DefaultZone
	// ending stands for a grant to deploy that has an end. A read shows only lasting grants,
	// because the leader removes the others at a moment of its own.
	ending = "none"
)

// operatorState is the state of an operator.
type operatorState struct {
	Grant  string // one of the grants above, or removed
	EndsNs uint64 // when the grant ends, if Grant is ending
}

// operatorModel allows an operator's call to succeed only at a moment at which the operator has the
// grant for it. A refusal proves nothing: a manager that is behind refuses by the grants that it
// knows. The Number of a grant is its end, and the Number of an operator's call is its start time,
// both in Unix nanoseconds.
var operatorModel = func() porcupine.Model {
	m := model(operatorState{Grant: deploys}, func(s operatorState, c call) (operatorState, uint64, warden.Code) {
		switch {
		case s.Grant == removed:
			return s, 0, warden.CodeNotFound
		case c.Verb == "grant":
			return operatorState{c.Word, c.Number}, 0, ""
		case c.Verb == "rm":
			return operatorState{Grant: removed}, 0, ""
		}
		panic(c.Verb)
	}, warden.CodeConflict)
	step := m.Step
	m.Step = func(state, input, output any) (bool, any) {
		s, c, r := state.(operatorState), input.(call), output.(reply)
		mayWrite := s.Grant == deploys || c.Number < s.EndsNs
		switch c.Verb {
		case read:
			return r.State == s.Grant, s
		case "write":
			return r.Code != "" || mayWrite, s
		case "look":
			return r.Code != "" || mayWrite || s.Grant == views || s.Grant == observes, s
		}
		return step(state, input, output)
	}
	return m
}()

// operator holds the credentials of an operator who has logged in.
type operator struct {
	name string
	cert *tls.Certificate
	root *x509.Certificate
}

func (o *operator) object() string { return "operator/" + o.name }

// staff holds the operator that all clients use. Safe for concurrent use; its zero value is ready.
type staff struct {
	hiring sync.Mutex // held by the client that invites the next operator
	now    atomic.Pointer[operator]
	names  atomic.Uint64
}

// deskLink is a client's connection as an operator. The client keeps it until a call fails, even
// if the operator has been removed.
type deskLink struct {
	*grpc.ClientConn
	as *operator
}

// operator changes the grants of an operator, or makes a call as the operator.
func (c *client) operator(at *member) bool {
	o := c.staff.now.Load()
	if o == nil {
		return c.hire(at)
	}
	change := func(what call, send func(ctx context.Context) error) bool {
		_, sent := c.record(o.object(), what, patience, func(ctx context.Context) (uint64, any, error) { return 0, nil, send(ctx) })
		return sent
	}
	calls, doubts := c.history.size(o.object())
	switch n := c.rand.IntN(100); {
	case calls >= operatorCallsMax || doubts >= doubtsMax:
		defer c.staff.now.CompareAndSwap(o, nil)
		return change(call{Verb: "rm"}, func(ctx context.Context) error {
			_, err := at.control.RemoveOperator(ctx, &api.ReferenceRequest{Reference: o.name})
			return err
		})
	case n < 15:
		what := call{Verb: "grant", Word: []string{deploys, deploys, deploys, views, observes, elsewhere, ending, ending}[c.rand.IntN(8)]}
		grants := grantsOf(what.Word)
		if what.Word == ending {
			grants = grantsOf(deploys)
			grants[0].EndsNs = time.Now().UnixNano() + c.rand.Int64N(int64(briefGrantMax))
			what.Number = uint64(grants[0].EndsNs)
		}
		return change(what, func(ctx context.Context) error {
			_, err := at.control.UpdateOperator(ctx, &api.UpdateOperatorRequest{Reference: o.name, Grants: grants})
			return err
		})
	case n < 25:
		_, sent := c.record(o.object(), call{Verb: read}, patience, func(ctx context.Context) (uint64, any, error) {
			reply, err := at.control.List(ctx, &api.ListRequest{Kind: api.Kind_KIND_OPERATOR, References: []string{o.name}})
			switch {
			case warden.CodeOf(api.FromError(err)) == warden.CodeNotFound:
				return 0, removed, nil
			case err != nil:
				return 0, nil, err
			}
			return 0, api.GrantsText(reply.Objects[0].GetOperator().LastingGrants()), nil
		})
		return sent
	}
	return c.work(at, o)
}

func grantsOf(text string) []*api.Grant {
	role, zone, _ := strings.Cut(text, ":")
	return []*api.Grant{{Role: role, Zones: []string{zone}}}
}

type dialer = func(ctx context.Context, address string) (net.Conn, error)

func (c *client) withInvitation(ctx context.Context, at *member, name string, key crypto.Signer, dial dialer) (*api.JoinGrant, error) {
	invited, err := at.control.InviteOperator(ctx, &api.InviteOperatorRequest{Name: name, Grants: grantsOf(deploys)})
	if err != nil {
		return nil, err
	}
	c.plant("the invitation of "+name, invited.Invitation)
	invitation, err := tokens.ParseInvitation(invited.Invitation)
	if err != nil {
		panic(err)
	}
	return join.Login(ctx, at.Address(), invitation, key, dial)
}

// provider has no port, because the managers are given its keys.
var provider = oidctest.New("https://id.example")

// withIDToken also uses the token a second time, and panics if another key gets in with it.
func (c *client) withIDToken(ctx context.Context, at *member, name string, key crypto.Signer, dial dialer) (*api.JoinGrant, error) {
	_, err1 := at.control.AddIssuer(ctx, &api.AddIssuerRequest{
		Issuer: &api.OIDCIssuer{Name: "corp", Url: provider.URL, Keys: provider.Keys(), KeyTtlNs: int64(12 * time.Hour)}})
	_, err2 := at.control.CreateOperator(ctx, &api.CreateOperatorRequest{Name: name, Grants: grantsOf(deploys), OidcBindings: []string{"corp:sub=" + name}})
	listed, err3 := at.control.List(ctx, &api.ListRequest{Kind: api.Kind_KIND_CLUSTER})
	thief, err4 := ca.NewKey()
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return nil, err
	}
	cluster := listed.Objects[0].GetCluster()
	r := &api.OIDCRequest{Issuer: "corp", IdToken: provider.Token(idtoken.Audience(cluster.Id), map[string]any{"sub": name})}
	c.plant("the ID token of "+name, r.IdToken)
	grant, err := join.LoginOIDC(ctx, at.Address(), sha256.Sum256(cluster.RootCert), r, key, dial)
	if err == nil {
		if _, err := join.LoginOIDC(ctx, at.Address(), sha256.Sum256(cluster.RootCert), r, thief, dial); err == nil {
			panic("the ID token of " + name + " has logged in twice")
		}
	}
	return grant, err
}

// hire creates an operator and logs in, with an invitation or an ID token.
func (c *client) hire(at *member) bool {
	if !c.staff.hiring.TryLock() {
		return true
	}
	defer c.staff.hiring.Unlock()
	if c.staff.now.Load() != nil {
		return true
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	name := fmt.Sprint("operator-", c.staff.names.Add(1))
	key, err := ca.NewKey()
	if err != nil {
		panic(err)
	}
	logIn := c.withInvitation
	if c.rand.IntN(2) == 0 {
		logIn = c.withIDToken
	}
	grant, err := logIn(ctx, at, name, key, func(ctx context.Context, address string) (conn net.Conn, err error) {
		err = inNetwork(at.Host, func() (err error) { conn, err = new(net.Dialer).DialContext(ctx, "tcp", address); return err })
		return conn, err
	})
	if err != nil {
		return false
	}
	var err1, err2 error
	o := &operator{name: name}
	o.cert, err1 = door.SelfSigned(key)
	o.root, err2 = x509.ParseCertificate(grant.Chain[0])
	if err := errors.Join(err1, err2); err != nil {
		panic(err)
	}
	c.history.object(o.object(), operatorModel)
	c.staff.now.Store(o)
	return true
}

// work makes a call as an operator. The connection comes from the manager's own host, so it also
// reaches a manager that is cut off from the others.
func (c *client) work(at *member, o *operator) bool {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if c.link == nil && !c.sitDown(ctx, at, o) {
		return false
	}
	o, control := c.link.as, api.NewControlClient(c.link)
	began, what := c.history.now(), call{Verb: "look", Number: uint64(time.Now().UnixNano())}
	var err error
	if c.rand.IntN(2) == 0 {
		what.Verb = "write"
		_, err = control.CreateConfig(ctx, &api.CreateSecretRequest{Name: fmt.Sprint(o.name, ".", c.tags.Add(1)), Zones: []string{desk}, Data: []byte("text")})
	} else {
		_, err = control.List(ctx, &api.ListRequest{Kind: api.Kind_KIND_ZONE, References: []string{desk}})
	}
	if int64(what.Number) < c.clocksRight.Load() {
		what.Number = 0 // A manager whose clock is behind rightly honours a grant for longer.
	}
	out, sent := c.outcome(err)
	if sent && !out.Unknown {
		c.history.add(c.n, o.object(), what, began, out)
	}
	if !sent || out.Unknown || err != nil && o != c.staff.now.Load() {
		c.standUp()
	}
	return sent
}

// sitDown connects to the manager as the operator, and reports whether the door opened.
func (c *client) sitDown(ctx context.Context, at *member, o *operator) bool {
	var conn *tls.Conn
	if inNetwork(at.Host, func() (err error) {
		conn, err = door.Dial(ctx, at.Address(), warden.DoorControl, o.cert, door.Expect{Trust: ca.Trust{Root: o.root}, Loose: true})
		return err
	}) != nil {
		return false
	}
	var used atomic.Bool
	cc, err := grpc.NewClient("passthrough:///manager", grpc.WithTransportCredentials(door.Credentials()),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			if used.Swap(true) {
				return nil, errors.New("the connection has ended")
			}
			return conn, nil
		}))
	if err != nil {
		panic(err)
	}
	c.link = &deskLink{cc, o}
	return true
}

// standUp closes the client's connection as an operator, if it has one.
func (c *client) standUp() {
	if c.link != nil {
		c.link.Close()
		c.link = nil
	}
}

// checkOperator returns what is wrong with a command of an operator: operators only log in, and
// create configs that are named after them.
func checkOperator(c *api.Command) error {
	if i := slices.IndexFunc(c.Operations, func(op *api.Operation) bool {
		kind, _ := store.Unwrap(op.GetPut().GetObject())
		own := strings.HasPrefix(op.GetPut().GetObject().GetConfig().GetName(), c.Actor.Name+".")
		return !own && kind != api.Kind_KIND_CONFIG_VERSION && op.GetAcceptInvitation() == nil && op.GetAcceptIdToken() == nil && op.GetNote() == nil
	}); i >= 0 {
		return fmt.Errorf("operator %s did not ask for %v", c.Actor.Name, c.Operations[i])
	}
	if c.Actor.Id == "" || c.Actor.KeyId == "" || c.Actor.Address == "" {
		return fmt.Errorf("the author %v lacks an ID, a key or an address", c.Actor)
	}
	return nil
}

// The model refuses a call that succeeds after the grant has gone, and allows one that overlaps.
func TestOperatorModel(t *testing.T) {
	for _, c := range []struct {
		change call
		verb   string
		began  int64 // of the operator's call; the change lasts from 10 to 20
		want   bool
	}{
		{call{Verb: "grant", Word: views}, "write", 15, true},
		{call{Verb: "grant", Word: views}, "write", 25, false},
		{call{Verb: "grant", Word: views}, "look", 25, true},
		{call{Verb: "grant", Word: elsewhere}, "look", 25, false},
		{call{Verb: "grant", Word: observes}, "write", 25, false},
		{call{Verb: "grant", Word: ending, Number: 26}, "write", 25, true},
		{call{Verb: "grant", Word: ending, Number: 25}, "write", 25, false},
		{call{Verb: "grant", Word: ending, Number: 25}, "look", 25, false},
		{call{Verb: "rm"}, "write", 25, false},
		{call{Verb: "rm"}, "look", 25, false},
	} {
		got := porcupine.CheckOperations(operatorModel, []porcupine.Operation{
			{Input: c.change, Call: 10, Output: reply{}, Return: 20},
			{ClientId: 1, Input: call{Verb: c.verb, Number: uint64(c.began)}, Call: c.began, Output: reply{}, Return: 30},
		})
		if got != c.want {
			t.Errorf("after %v, a %s that began at %d is allowed = %v, want %v", c.change, c.verb, c.began, got, c.want)
		}
	}
}
