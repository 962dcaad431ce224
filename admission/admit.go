// Package admission admits a host as a node if it joins with a valid token, and renews the
// certificates of nodes. It also records the key of an operator who logs in with an invitation.
//
// Other packages make the decisions. Package tokens decides what a token allows, package ca what a
// certificate may contain, and the store's rules what is recorded. Package join exchanges the
// messages with a joining host. Package dispatcher decides when a certificate is renewed.
//
// Invariants: a node's role and zone come from the token or the record, never from the node (I1).
// Joins and renewals are idempotent. A node's key is replaced only at the request of a session with
// the current key, and only after a handshake has proved that the node has the new key.
package admission

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/clusterkeys"
	"warden/internal/releases"
	"warden/internal/state/allowance"
	"warden/join"
	"warden/peers"
	"warden/store"
	"warden/tokens"
)

// Config holds the dependencies of a Registrar. All fields but States are required.
type Config struct {
	NodeID string // this manager's node ID
	Store  *store.Store
	Keys   *clusterkeys.Keys
	// Propose commits a command, directly or through the leader.
	Propose func(context.Context, *api.Command) (*api.Result, error)
	// CatchUp waits until the replica has applied everything that the leader had committed at some
	// moment after the call.
	CatchUp func(context.Context) error
	// States asks the leader for the states of nodes. If States is nil, a join gets no warnings.
	States func(ctx context.Context, ids []string) ([]*api.NodeState, error)
	Logger *slog.Logger
}

// Registrar admits nodes and renews their certificates. It works on any manager, not only on the
// leader. Safe for concurrent use.
type Registrar struct {
	cfg        Config
	unfinished allowance.Allowance // rate limit for restarting unfinished renewals
	dnsName    atomic.Pointer[dnsNameVerdict]
}

// New returns a registrar.
func New(cfg Config) *Registrar {
	return &Registrar{cfg: cfg, unfinished: allowance.Allowance{Burst: unfinishedBurst, Period: unfinishedPeriod}}
}

// Token returns the key and the rule of a token, for the join door. The replica may be behind the
// leader that minted the token, so after a miss Token catches up and looks again.
func (r *Registrar) Token(id string) (key [32]byte, rule tokens.Rule, ok bool) {
	t := r.cfg.Store.View().Token(id)
	if t == nil {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		if r.cfg.CatchUp(ctx) == nil {
			t = r.cfg.Store.View().Token(id)
		}
	}
	if t == nil || len(t.Key) != len(key) {
		return key, rule, false
	}
	copy(key[:], t.Key)
	return key, ruleOf(r.cfg.Store.View(), t), true
}

// ruleOf returns the rule of a token. The rule omits the uses, because a repeated join or login
// needs none. Admit, Login and the store check them.
func ruleOf(v *store.View, t *api.Token) tokens.Rule {
	rule := tokens.Rule{Role: t.Role.Word(), Zone: t.Zone, Hostname: t.Hostname, CIDR: t.Cidr, ExpiresAt: time.Unix(0, t.ExpiresNs)}
	if t.OperatorId != "" {
		rule.Operator = cmp.Or(v.Operator(t.OperatorId).GetName(), t.OperatorId)
	}
	if t.RevokedNs != 0 {
		rule.RevokedAt = time.Unix(0, t.RevokedNs)
	}
	if left := v.Cluster().OldRoot(t.RootHash).GetLeftNs(); left != 0 {
		rule.RootLeftAt = time.Unix(0, left)
	}
	return rule
}

// joined returns the node that joined with this token and key, or nil.
func joined(v *store.View, tokenID string, keyHash [32]byte) *api.Node {
	for _, n := range v.NodesByKey(keyHash[:]) {
		if n.TokenId == tokenID && bytes.Equal(n.JoinKeyHash, keyHash[:]) {
			return n
		}
	}
	return nil
}

// Admit creates a node for a valid token and issues its leaf. One command records both the node and
// the use of the token. Role and zone come from the token (I1). A repeated join gets the same node
// and leaf.
func (r *Registrar) Admit(ctx context.Context, a join.Admission) (*api.JoinGrant, error) {
	if a.Approve {
		return r.approve(ctx, a)
	}
	op := "admitting a node by token " + a.TokenID
	// Use one view for all checks. Otherwise a repeated join could miss its own node, and then find
	// the token used up by that node.
	v := r.cfg.Store.View()
	if n := joined(v, a.TokenID, a.KeyHash); n != nil {
		if a.Withdraw {
			return r.withdraw(ctx, n, a)
		}
		return r.grant(ctx, n, a)
	}
	if a.Withdraw {
		return nil, warden.Errorf(warden.CodeNotFound, op, "no node has joined with this token and key")
	}
	if dead := v.TombstoneByKey(a.KeyHash[:]); dead != nil {
		return nil, warden.Hint(warden.Errorf(warden.CodeEvicted, op, "the key is that of node %s, which was removed", dead.Id),
			"a removed node cannot come back, but its host can join as a new node, with a new key")
	}
	t := v.Token(a.TokenID)
	if t == nil {
		return nil, warden.Errorf(warden.CodeUnknownToken, op, "the token does not exist")
	}
	if t.UsesMax > 0 && t.Uses >= t.UsesMax {
		return nil, warden.Hint(warden.Errorf(warden.CodeUsedUp, op, "the token allows %d uses, and all of them are used up", t.UsesMax),
			fmt.Sprintf("create another with `wardenctl swarm join-token --zone %s %s`", cmp.Or(t.Zone, warden.DefaultZone), t.Role.Word()))
	}
	if err := checkGuard(v, t, a.GuardPin, a.KeptGuardPin); err != nil {
		return nil, warden.Wrap(op, err)
	}
	if a.ApplyVersion < warden.OldestVersion {
		return nil, warden.Hint(warden.Errorf(warden.CodeUnsupported, op, "the joining host runs release %s, and a new node needs %s or newer",
			releases.Of(a.ApplyVersion), releases.Of(warden.OldestVersion)),
			"install the version of Warden that the managers run, restart the daemon, and join again; the token was not used")
	}
	if t.Role == api.Role_ROLE_MANAGER {
		if err := v.KnowsRules(a.ApplyVersion); err != nil {
			return nil, warden.Wrap(op, err)
		}
		if a.Answers {
			if err := join.Reach(ctx, a.Advertise, a.KeyHash); err != nil {
				return nil, warden.Wrap(op, err)
			}
		}
	}
	authority, err := r.cfg.Keys.Authority(v.Cluster())
	if err != nil {
		return nil, err
	}
	zone, availability := cmp.Or(t.Zone, warden.DefaultZone), api.Availability_AVAILABILITY_ACTIVE
	n := &api.Node{
		Id: warden.NewID(), Hostname: a.Hostname, Role: t.Role, DesiredRole: t.Role, Zone: zone, Ip: a.IP.String(),
		TokenId: t.Id, KeyHash: a.KeyHash[:], JoinKeyHash: a.KeyHash[:], LeafRole: t.Role, LeafZone: zone,
	}
	if n.Role == api.Role_ROLE_MANAGER {
		n.LeafDekGeneration, availability = v.Cluster().DekGeneration, api.Availability_AVAILABILITY_DRAIN
		n.Address = a.Advertise // The join door has checked and completed the address.
	}
	n.Availability = cmp.Or(a.Availability, availability)
	if err := r.issueFirst(authority, n, a, v); err != nil {
		return nil, warden.Wrap(op, err)
	}
	// A concurrent repeat of this join is detected by its key, which no two nodes can share.
	res, err := r.cfg.Propose(ctx, store.NamedCommand("join node", r.joiner(n, a),
		&api.Operation{Of: &api.Operation_UseToken{UseToken: &api.UseToken{TokenId: t.Id}}}, store.Put(n, 0)))
	code := warden.CodeOf(err)
	if err != nil && code != warden.CodeWrongKey && code != warden.CodeUsedUp {
		return nil, warden.Wrap(op, err)
	}
	// If the join was sent several times concurrently, answer with the node that was committed.
	if serr := r.Seen(ctx, res); serr != nil {
		return nil, warden.Wrap(op, serr)
	}
	first := joined(r.cfg.Store.View(), a.TokenID, a.KeyHash)
	if first != nil {
		return r.grant(ctx, first, a) // Package join logs the join, or the loss of the reply.
	}
	if code == warden.CodeUsedUp {
		return nil, warden.Wrap(op, err)
	}
	return nil, warden.Hint(warden.Errorf(warden.CodeWrongKey, op, "the key of the request belongs to another node"),
		"a node joins with a new key each time: run the join again")
}

// joiner returns the node as the author of the commands that its request at the join door causes.
func (r *Registrar) joiner(n *api.Node, a join.Admission) *api.Actor {
	actor := &api.Actor{Kind: "node", Name: n.Id, Via: r.cfg.NodeID}
	if a.IP.IsValid() {
		actor.Address = a.IP.String()
	}
	return actor
}

// withdraw cancels the join of a node that could not finish joining.
func (r *Registrar) withdraw(ctx context.Context, n *api.Node, a join.Admission) (*api.JoinGrant, error) {
	_, err := r.cfg.Propose(ctx, store.NamedCommand("withdraw join", r.joiner(n, a),
		&api.Operation{Of: &api.Operation_WithdrawJoin{WithdrawJoin: &api.WithdrawJoin{NodeId: n.Id}}}))
	if err != nil {
		return nil, err
	}
	return &api.JoinGrant{NodeId: n.Id, Withdrawn: true}, nil
}

// grant builds the reply to the join of a recorded node. If the issuing CA was replaced meanwhile,
// grant issues a new leaf, because the chain of the old CA is gone.
func (r *Registrar) grant(ctx context.Context, n *api.Node, a join.Admission) (*api.JoinGrant, error) {
	for id := n.Id; ; {
		v := r.cfg.Store.View()
		authority, err := r.cfg.Keys.Authority(v.Cluster())
		if err != nil {
			return nil, err
		}
		n = v.Node(id)
		if n == nil {
			return nil, warden.Errorf(warden.CodeEvicted, "admitting node "+id, "it was removed")
		}
		fromCurrentCA := n.LeafGeneration == v.Cluster().IssuingGeneration
		if fromCurrentCA || receivedFirstLeaf(n, a.KeyHash) {
			return &api.JoinGrant{
				ClusterId: v.Cluster().Id, NodeId: n.Id, Chain: authority.Chain(n.Leaf), Role: n.LeafRole, Zone: n.LeafZone,
				Lock: clusterkeys.LockStateOf(v.Cluster()), Managers: peers.List(v), Warnings: r.warnings(ctx, v, n),
			}, nil
		}
		next := api.Clone(n)
		if err := r.issueFirst(authority, next, a, v); err != nil {
			return nil, err
		}
		res, err := r.cfg.Propose(ctx, r.command(store.RenewCertificate, store.Put(next, n.Meta.Version)))
		if err != nil && warden.CodeOf(err) != warden.CodeConflict {
			return nil, err
		}
		if err := r.Seen(ctx, res); err != nil {
			return nil, err
		}
	}
}

// receivedFirstLeaf reports whether the node has shown that it got the leaf for the key of its
// join.
func receivedFirstLeaf(n *api.Node, joinKeyHash [32]byte) bool {
	hadSession := n.Description != nil
	beganRenewal := len(n.NextKeyHash) > 0
	finishedRenewal := !bytes.Equal(n.KeyHash, joinKeyHash[:])
	return hadSession || beganRenewal || finishedRenewal
}

// issueFirst issues the leaf that a node joins with, and sets it in n.
func (r *Registrar) issueFirst(authority *ca.Authority, n *api.Node, a join.Admission, v *store.View) error {
	n.LeafGeneration = v.Cluster().IssuingGeneration
	vetted, err := r.issueInto(authority, n, a.Parsed, v, a.ApplyVersion < warden.OldestVersion, time.Now())
	if err != nil {
		return err
	}
	notBefore, notAfter := vetted.Validity()
	n.LeafNotBeforeNs, n.LeafNotAfterNs = notBefore.UnixNano(), notAfter.UnixNano()
	return nil
}

// issueInto issues the leaf that the record n describes, and stores the leaf in n. Only the CSR's
// public key is used. If mayBeOld is set, the leaf omits what the node's release would refuse.
func (r *Registrar) issueInto(authority *ca.Authority, n *api.Node, csr *ca.CSR, v *store.View, mayBeOld bool,
	now time.Time) (*ca.Vetted, error) {
	request := ca.Request{
		Parsed: csr, NodeID: n.Id, Role: n.LeafRole.Word(), Zone: n.LeafZone, TTL: time.Duration(v.Cluster().LeafTtlNs),
		DNSName: r.needsDNSName(v.Cluster()),
	}
	if mayBeOld {
		fitToRelease(&request, n, v.ApplyVersion())
	}
	vetted, err := authority.Vet(request, now)
	if err != nil {
		return nil, err
	}
	n.Leaf, err = authority.Issue(vetted)
	if err != nil {
		return nil, err
	}
	_, end := vetted.Validity()
	n.Issued = clusterkeys.Remember(n.Issued, &api.IssuedCertificate{Serial: vetted.Serial(), NotAfterNs: end.UnixNano(), Generation: n.LeafGeneration}, now)
	n.Issued = n.Issued[max(0, len(n.Issued)-warden.IssuedMax):]
	return vetted, nil
}

// dnsNameVerdict is the result of clusterkeys.LeavesNeedDNSName for one immutable record.
type dnsNameVerdict struct {
	of     *api.Cluster
	needed bool
}

// needsDNSName caches clusterkeys.LeavesNeedDNSName, which parses the certificates of all CAs.
func (r *Registrar) needsDNSName(c *api.Cluster) bool {
	verdict := r.dnsName.Load()
	if verdict == nil || verdict.of != c {
		verdict = &dnsNameVerdict{c, clusterkeys.LeavesNeedDNSName(c)}
		r.dnsName.Store(verdict)
	}
	return verdict.needed
}
