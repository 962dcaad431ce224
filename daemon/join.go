package daemon

import (
	"cmp"
	"context"
	"crypto"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/ca"
	"warden/discovery"
	"warden/guard"
	"warden/join"
	"warden/tokens"
)

// Join joins this node to a cluster with a token. No identity is written before the manager's grant
// is verified.
func (l *local) Join(ctx context.Context, r *api.LocalJoinRequest) (*api.LocalJoinReply, error) {
	reply, err := l.d.join(ctx, r)
	return reply, api.Error(err)
}

func (d *Daemon) join(ctx context.Context, r *api.LocalJoinRequest) (*api.LocalJoinReply, error) {
	const op = "joining"
	defer clear(r.Guard.GetKeys())
	d.op.Lock()
	defer d.op.Unlock()
	// An approval must not look as if it had made a member guarded.
	waits := d.report.info().NeedsApproval && (r.Guard == nil || d.node.ledger() != nil)
	if err := d.node.fresh(op); err != nil && !waits {
		return nil, err
	}
	token, err := d.cfg.parseToken(ctx, r.Token)
	if err != nil {
		return nil, err
	}
	if len(r.Addresses) == 0 || len(r.Addresses) > discovery.AddressesMax {
		return nil, warden.Errorf(warden.CodeInvalid, op, "give 1 to %d addresses of managers, not %d", discovery.AddressesMax, len(r.Addresses))
	}
	if waits {
		return d.comeBack(ctx, r, token)
	}
	availability, err := d.cfg.availability(r.Availability)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	g, err := d.cfg.parseJoinGuard(ctx, r.Guard)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	// Only the grant names the role. The TPM is tried first, so that its failure uses no token.
	workerKey, err := d.cfg.newWorkerKey(ctx)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	defer d.forgetListen()
	if err := d.addresses.choose(r.Listen); err != nil {
		return nil, warden.Wrap(op, err)
	}
	host, err := d.addresses.host()
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	address, err := host.Open(d.addresses.given(r.Advertise))
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	key, err := d.unanswered.keyFor(token)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	request := join.Request{
		Key: key, Hostname: d.cfg.hostname(), Advertise: address, Availability: availability, Version: d.cfg.Version, Answers: true,
	}
	if err := d.guard.beginJoin(g, &request); err != nil {
		return nil, warden.Wrap(op, err)
	}
	grant, err := d.askReady(ctx, r, token, request)
	if api.Transient(err) || warden.CodeOf(err) == warden.CodeLimited {
		d.unanswered = unansweredJoin{token.ID, key}
	}
	if g != nil && join.Refused(err) && request.GuardPin != g.pin {
		err = warden.Wrap("keeping the host's own pin, which only `wardenctl swarm guard PIN` takes back", err)
	}
	if err != nil {
		return nil, err
	}
	if err := d.enter(grant, key, g, workerKey); err != nil {
		return nil, withdraw(ctx, d.logger, r.Addresses, token, request, grant.NodeId, warden.Wrap(op, err))
	}
	if grant.Role == api.Role_ROLE_MANAGER {
		d.awaitReady(ctx)
	}
	d.logger.Info("joined", "cluster_id", grant.ClusterId, "node_id", grant.NodeId, "role", grant.Role.Word(), "zone", grant.Zone)
	return &api.LocalJoinReply{ClusterId: grant.ClusterId, NodeId: grant.NodeId, Role: grant.Role, Zone: grant.Zone,
		Warnings: grant.Warnings}, nil
}

// unansweredJoin is a join that a manager may have committed, although no grant arrived. A repeated
// join gets that node only with the same key, and the token may have no use left for a second node.
type unansweredJoin struct {
	tokenID string
	key     crypto.Signer
}

// keyFor returns the key for a join, and forgets the unanswered one.
func (u *unansweredJoin) keyFor(token tokens.Token) (crypto.Signer, error) {
	last := *u
	*u = unansweredJoin{}
	if last.tokenID == token.ID {
		return last.key, nil
	}
	return ca.NewKey()
}

// comeBack uses a token to approve this node, which is waiting for an approval. The node's session
// then renews the certificate. d.op is held.
func (d *Daemon) comeBack(ctx context.Context, r *api.LocalJoinRequest, token tokens.Token) (*api.LocalJoinReply, error) {
	key := d.node.now().identity.certificate().PrivateKey.(crypto.Signer)
	grant, err := askToJoin(ctx, r, token, join.Request{Key: key, Hostname: d.cfg.hostname(), Version: d.cfg.Version,
		Approve: true, GuardPin: guard.HashOf(d.guard.describe().GetPin())})
	if err != nil {
		return nil, err
	}
	if l := d.node.ledger(); l != nil {
		if err := checkPlace(l.Keys().Zone(), grant.Role.Word(), grant.Zone); err != nil {
			d.guard.refuse(err)
			return nil, err
		}
	}
	return &api.LocalJoinReply{ClusterId: grant.ClusterId, NodeId: grant.NodeId, Role: grant.Role, Zone: grant.Zone, Approved: true}, nil
}

// askReady reserves disk space and opens the port, and only then asks to join, so that a local
// failure leaves no record in the cluster. A port that is in use is an error only for a manager,
// and the node learns its role only from the grant.
func (d *Daemon) askReady(ctx context.Context, r *api.LocalJoinRequest, token tokens.Token, request join.Request) (*api.JoinGrant, error) {
	const op = "joining"
	if err := d.dir.wipe(d.cfg.Executor); err != nil {
		return nil, err
	}
	free, err := d.dir.reserve()
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	defer free()
	port, taken := d.addresses.openPort()
	if taken == nil {
		defer port.Close()
		if err := join.Answer(port, request.Key); err != nil {
			return nil, warden.Wrap(op, err)
		}
	}
	grant, err := askToJoin(ctx, r, token, request)
	// The manager tried to reach this node at the port and failed.
	if taken != nil && warden.CodeOf(err) == warden.CodeUnsupported {
		return nil, warden.Wrap(op, taken)
	}
	return grant, err
}

// enter stores the identity from the grant and starts the node. If it fails, it wipes everything
// that it wrote, except the pin. A worker's key file is sealed to workerKey, unless that is nil.
func (d *Daemon) enter(grant *api.JoinGrant, key crypto.Signer, g *joinGuard, workerKey *autolock.HostKey) (err error) {
	id := autolock.Identity{ClusterID: grant.ClusterId, NodeID: grant.NodeId, Role: grant.Role.Word(), Chain: grant.Chain, Guarded: g != nil}
	if id.Key, err = keyBytes(key); err != nil {
		return err
	}
	defer func() {
		if err == nil {
			return
		}
		d.halt()
		d.network.end(true)
		d.node.set(func(s *snapshot) { s.identity = nil })
		if werr := d.dir.wipe(d.cfg.Executor); werr != nil {
			d.logger.Error("failed to clean up after a failed join", "error", werr)
		}
	}()
	if id.Role == ca.RoleWorker {
		id.HostKey = workerKey
	}
	if err := d.guard.store(g, grant, &id); err != nil {
		return err
	}
	var recipient *autolock.Recipient
	if id.Role == ca.RoleManager {
		if recipient, err = recipientOf(grant.Lock); err != nil {
			return err
		}
		if id.Keyring, err = autolock.NewKeyring(); err != nil {
			return err
		}
		id.LockGeneration, id.DEKGeneration = grant.Lock.GetGeneration(), grant.Lock.GetDekGeneration()
	}
	// Write the list of managers first. A node with a key file but no list could reach nobody.
	if err := writeManagers(d.cfg.StateDir, grant.Managers); err != nil {
		return err
	}
	if err := d.addresses.keep(d.cfg.StateDir); err != nil {
		return err
	}
	if id.Role == ca.RoleManager {
		if err := markNewManager(d.cfg.StateDir); err != nil {
			return err
		}
	}
	if err := writeIdentity(d.cfg.StateDir, id, recipient); err != nil {
		return err
	}
	for _, text := range grant.Warnings {
		d.logger.Warn("the join has a warning", "warning", text)
	}
	return d.start(id, recipient, false)
}

// withdrawMax is how long a node tries to cancel a join that it could not finish.
const withdrawMax = 15 * time.Second

// withdraw asks the managers to cancel a join that failed with the error why, and returns that
// error. If no manager cancels the join, it adds a hint on how to remove the node's record.
func withdraw(ctx context.Context, logger *slog.Logger, addresses []string, token tokens.Token, request join.Request,
	nodeID string, why error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawMax)
	defer cancel()
	_, failures := discovery.First(ctx, addresses, func(ctx context.Context, address string) (struct{}, error) {
		address, err := managerAt(address)
		if err == nil {
			err = join.Withdraw(ctx, address, token, request, nil)
		}
		return struct{}{}, err
	}, func(error) bool { return false })
	if failures == nil {
		logger.Info("cancelled the join", "node_id", nodeID)
		return why
	}
	logger.Warn("failed to cancel the join", "node_id", nodeID, "error", mostTelling(failures))
	left := "the cluster still has a record of this node: remove it for good with `wardenctl node rm --force " + nodeID + "` on a manager"
	if h := warden.HintOf(why); h != "" {
		left = h + "; " + left
	}
	return warden.Hint(why, left)
}

// Retry times of a join. A node retries for joinPatience if no manager answers, since a manager may
// just have started. It retries for crowdPatience if the managers have too many joins, since a
// whole rack may just have started. The backoff grows from joinRetryMin to joinRetryMax.
const (
	joinPatience  = 5 * time.Second
	crowdPatience = time.Minute
	joinRetryMin  = 200 * time.Millisecond
	joinRetryMax  = 2 * time.Second
)

// askManagers asks at each address once, and returns the first grant. All attempts use the same
// key, which makes the join idempotent. It returns at once after a refusal that every manager would
// repeat.
func askManagers(ctx context.Context, addresses []string, token tokens.Token, req join.Request) (*api.JoinGrant, error) {
	addresses = slices.Clone(addresses)
	for k := range addresses {
		var err error
		if addresses[k], err = managerAt(addresses[k]); err != nil {
			return nil, err
		}
	}
	grant, failures := discovery.First(ctx, addresses, func(ctx context.Context, address string) (*api.JoinGrant, error) {
		return join.Join(ctx, address, token, req, func(ctx context.Context, address string) (net.Conn, error) {
			return (&net.Dialer{Timeout: warden.HandshakeTimeout, KeepAlive: -1}).DialContext(ctx, "tcp", address)
		})
	}, join.Final)
	return grant, mostTelling(failures)
}

// mostTelling returns the error that says most, or nil if there is none. A verified manager says
// more than another host that has answered, and that host says more than a host that is down.
func mostTelling(failures []error) error {
	for _, tells := range []func(error) bool{join.Refused, func(err error) bool { return !api.Transient(err) }} {
		if k := slices.IndexFunc(failures, tells); k >= 0 {
			return failures[k]
		}
	}
	return cmp.Or(failures...)
}

// askToJoin calls askManagers. It retries for joinPatience if no manager answers, and for
// crowdPatience after CodeLimited.
func askToJoin(ctx context.Context, r *api.LocalJoinRequest, token tokens.Token, req join.Request) (*api.JoinGrant, error) {
	var last error
	wait := joinRetryMin
	for began := time.Now(); ; wait = min(2*wait, joinRetryMax) {
		grant, err := askManagers(ctx, r.Addresses, token, req)
		if err == nil {
			return grant, nil
		}
		if last == nil || !api.Transient(err) {
			last = err
		}
		patience := joinPatience
		if warden.CodeOf(last) == warden.CodeLimited {
			patience = crowdPatience
		} else if !api.Transient(last) {
			return nil, last
		}
		if time.Since(began) > patience {
			return nil, last
		}
		// Jitter keeps the nodes of a rack from retrying all at once.
		if !warden.Sleep(ctx, wait/2+rand.N(wait/2)) {
			return nil, last
		}
	}
}
