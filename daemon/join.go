package daemon

import (
	"context"
	"crypto"
	"math/rand/v2"
	"net"
	"time"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/ca"
	"warden/join"
	"warden/tokens"
)

// Join makes this node a member by a token. Nothing is written before the grant is verified.
func (l *local) Join(ctx context.Context, r *api.LocalJoinRequest) (*api.LocalJoinReply, error) {
	reply, err := l.d.join(ctx, r)
	return reply, api.Error(err)
}

func (d *Daemon) join(ctx context.Context, r *api.LocalJoinRequest) (*api.LocalJoinReply, error) {
	const op = "joining"
	d.op.Lock()
	defer d.op.Unlock()
	waits := d.info().NeedsApproval
	if err := d.fresh(op); err != nil && !waits {
		return nil, err
	}
	token, err := tokens.Parse(r.Token)
	if err != nil {
		return nil, err
	}
	if len(r.Addresses) == 0 || len(r.Addresses) > warden.ManagersMax {
		return nil, warden.Errorf(warden.CodeInvalid, op, "give 1 to %d addresses of managers, not %d", warden.ManagersMax, len(r.Addresses))
	}
	if waits {
		return d.comeBack(ctx, r, token)
	}
	host, err := d.addresses.host()
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	address, err := host.Open(d.addresses.given(r.Advertise))
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	key, err := ca.NewKey()
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	request := join.Request{
		Key: key, Hostname: d.cfg.hostname(), Advertise: address, Availability: r.Availability, Version: d.cfg.Version, Answers: true,
	}
	grant, err := d.askReady(ctx, r, token, request)
	if err != nil {
		return nil, err
	}
	if err := d.enter(grant, key); err != nil {
		return nil, d.withdraw(ctx, r, token, request, grant.NodeId, warden.Wrap(op, err))
	}
	if grant.Role == api.Role_ROLE_MANAGER {
		if err := d.awaitReady(ctx); err != nil {
			d.logger.Warn("the manager is not ready yet", "error", err)
		}
	}
	d.logger.Info("joined", "cluster_id", grant.ClusterId, "node_id", grant.NodeId, "role", grant.Role.Word(), "zone", grant.Zone)
	return &api.LocalJoinReply{ClusterId: grant.ClusterId, NodeId: grant.NodeId, Role: grant.Role, Zone: grant.Zone}, nil
}

// comeBack has a token approve this node, which waits for that. Its session renews the certificate then. d.op is held.
func (d *Daemon) comeBack(ctx context.Context, r *api.LocalJoinRequest, token tokens.Token) (*api.LocalJoinReply, error) {
	key := d.identity.certificate().PrivateKey.(crypto.Signer)
	grant, err := d.askToJoin(ctx, r, token, join.Request{Key: key, Hostname: d.cfg.hostname(), Version: d.cfg.Version, Approve: true})
	if err != nil {
		return nil, err
	}
	return &api.LocalJoinReply{ClusterId: grant.ClusterId, NodeId: grant.NodeId, Role: grant.Role, Zone: grant.Zone, Approved: true}, nil
}

// askReady asks to join once all is ready that the node will need: what fails here leaves nothing behind in the cluster. Only the grant
// tells whether it becomes a manager, so its port may be taken where it does not.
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
	grant, err := d.askToJoin(ctx, r, token, request)
	switch {
	case taken != nil && warden.CodeOf(err) == warden.CodeUnsupported: // the manager looked there
		return nil, warden.Wrap(op, taken)
	case taken != nil && grant.GetRole() == api.Role_ROLE_MANAGER: // one of an earlier version, which does not look
		return nil, d.withdraw(ctx, r, token, request, grant.NodeId, warden.Wrap(op, taken))
	}
	return grant, err
}

// enter makes this node what the grant says, or leaves nothing.
func (d *Daemon) enter(grant *api.JoinGrant, key crypto.Signer) (err error) {
	id := autolock.Identity{ClusterID: grant.ClusterId, NodeID: grant.NodeId, Role: grant.Role.Word(), Chain: grant.Chain}
	if id.Key, err = keyBytes(key); err != nil {
		return err
	}
	defer func() {
		if err == nil {
			return
		}
		d.halt()
		d.endNetwork(true)
		d.set(func() { d.identity = nil })
		if werr := d.dir.wipe(d.cfg.Executor); werr != nil {
			d.logger.Error("failed to clean up after a failed join", "error", werr)
		}
	}()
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
	// Where to dial comes first: a key file without it would be a node that reaches nobody.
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
	return d.start(id, recipient)
}

// withdrawMax is how long a node that could not finish its join asks for it to be taken back.
const withdrawMax = 15 * time.Second

// withdraw takes back the join that could not be finished because of why, and returns why with what is left to do.
func (d *Daemon) withdraw(ctx context.Context, r *api.LocalJoinRequest, token tokens.Token, request join.Request, nodeID string, why error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawMax)
	defer cancel()
	for _, address := range r.Addresses {
		address, err := managerAt(address)
		if err == nil {
			err = join.Withdraw(ctx, address, token, request, nil)
		}
		if err == nil {
			d.logger.Info("cancelled the join", "node_id", nodeID)
			return why
		}
		d.logger.Warn("failed to cancel the join", "node_id", nodeID, "address", address, "error", err)
	}
	left := "the cluster still has a record of this node: remove it with `wardenctl node rm --force " + nodeID + "` on a manager"
	if h := warden.HintOf(why); h != "" {
		left = h + "; " + left
	}
	return warden.Hint(why, left)
}

// How long a joiner goes on asking managers that do not answer (one may just have started itself), or that have too many
// joins at hand (a whole rack may just have started), and how long it waits in between, at most at first and at most.
const (
	joinPatience  = 5 * time.Second
	crowdPatience = time.Minute
	joinRetryMin  = 200 * time.Millisecond
	joinRetryMax  = 2 * time.Second
)

// askToJoin tries the addresses in turn, with one key: a repeat of a join is the same join. A refusal that every manager
// would give ends it at once; managers that don't answer are asked again for joinPatience, those that limit for crowdPatience.
func (d *Daemon) askToJoin(ctx context.Context, r *api.LocalJoinRequest, token tokens.Token, req join.Request) (*api.JoinGrant, error) {
	var last error
	wait := joinRetryMin
	for began := time.Now(); ; wait = min(2*wait, joinRetryMax) {
		for _, address := range r.Addresses {
			address, err := managerAt(address)
			if err != nil {
				return nil, err
			}
			grant, err := join.Join(ctx, address, token, req, func(ctx context.Context, address string) (net.Conn, error) {
				return (&net.Dialer{Timeout: warden.HandshakeTimeout}).DialContext(ctx, "tcp", address)
			})
			if err == nil {
				return grant, nil
			}
			if last == nil || !api.Transient(err) {
				last = err
			}
			switch warden.CodeOf(err) {
			case warden.CodeUnknownToken, warden.CodeExpired, warden.CodeUsedUp, warden.CodeRevoked, warden.CodeBinding, warden.CodeInvalid, warden.CodeClock:
				return nil, err
			}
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
		if !warden.Sleep(ctx, wait/2+rand.N(wait/2)) { // not all of the rack at once
			return nil, last
		}
	}
}
