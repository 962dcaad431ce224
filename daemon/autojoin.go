package daemon

import (
	"context"
	"crypto"
	"math/rand/v2"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/ca"
	"warden/internal/durable"
	"warden/join"
	"warden/tokens"
)

// The pause between two attempts to join by itself grows from autoJoinMin to autoJoinMax. A change
// of the token ends the pause.
const (
	autoJoinMin = time.Second
	autoJoinMax = 30 * time.Second
)

// markJoined records for ever that this host has been in a cluster. The record is written when the
// node starts, so that it also covers a key file that is lost or deleted by hand. A leave and an
// eviction make sure of the record before they remove the key file.
func (s stateDir) markJoined() error {
	if s.has(joinedFile) {
		return nil
	}
	return warden.Wrap("noting that this host has been in a cluster", durable.WriteFile(s.file(joinedFile), nil, 0o600))
}

// autoJoiner lets a new host join as a worker, with the token in Config.JoinTokenFile.
type autoJoiner struct {
	env
	op    *sync.Mutex // Daemon.op
	guard *hostGuard
	enter func(*api.JoinGrant, crypto.Signer, *joinGuard, *autolock.HostKey) error // Daemon.enter
	// of the last attempt
	last outcome
}

// allowed reports whether the node has a token file, and has never been in a cluster.
func (j *autoJoiner) allowed() bool {
	return j.cfg.JoinTokenFile != "" && j.node.fresh("") == nil && !j.dir.has(joinedFile)
}

// note says what a daemon without a cluster does about its token file, or returns "".
func (j *autoJoiner) note() string {
	switch {
	case j.allowed():
		return "it keeps trying to join with the token in " + j.cfg.JoinTokenFile
	case j.cfg.JoinTokenFile != "" && j.node.fresh("") == nil:
		return "it has been in a cluster before, so it does not join by itself"
	}
	return ""
}

// run tries to join as a worker, until the node is in a cluster or ctx ends.
func (j *autoJoiner) run(ctx context.Context) {
	defer j.last.set(nil)
	var request join.Request
	// Only "active" is refused.
	request.Availability, _ = j.cfg.availability(api.Availability_AVAILABILITY_UNSPECIFIED)
	var last tokens.Token
	var due time.Time
	pause := autoJoinMin
	file := tokenFile{path: j.cfg.JoinTokenFile, tpm: j.cfg.tpm(ctx)}
	for again := true; again && j.allowed(); again = warden.Sleep(ctx, autoJoinMin/2) {
		token, err := file.read(ctx)
		if err == nil && (token.ID != last.ID || token.Key() != last.Key()) {
			last, pause, due, request.Key = token, autoJoinMin, time.Time{}, nil
		}
		if err != nil {
			due = time.Time{}
		} else if time.Now().Before(due) {
			continue
		} else {
			err = j.joinAsWorker(ctx, token, &request)
			due, pause = time.Now().Add(pause/2+rand.N(pause/2)), min(2*pause, autoJoinMax)
		}
		if ctx.Err() == nil {
			j.last.note(err, j.logger, "cannot join yet")
		}
	}
}

// joinAsWorker makes one attempt. The request keeps its key for the next attempt, so that a lost
// reply does not create a second node. j.op is not held while the managers are asked, so hosts that
// never answer hold up no command.
func (j *autoJoiner) joinAsWorker(ctx context.Context, token tokens.Token, request *join.Request) (err error) {
	const op = "joining"
	if err := j.dir.unwritable(); err != nil {
		return warden.Wrap(op, err)
	}
	g, err := j.cfg.joinGuard(ctx)
	if err != nil {
		return err
	}
	workerKey, err := j.cfg.newWorkerKey(ctx)
	if err != nil {
		return warden.Wrap(op, err)
	}
	j.op.Lock()
	if err = j.node.fresh(""); err == nil {
		err = j.guard.beginJoin(g, request)
	}
	j.op.Unlock()
	if err != nil {
		return warden.Wrap(op, err)
	}
	addresses, err := j.cfg.Discovery.Find(ctx)
	if err != nil {
		return err
	}
	if request.Key == nil {
		if request.Key, err = ca.NewKey(); err != nil {
			return warden.Wrap(op, err)
		}
	}
	// Without an address to advertise, managers of every version refuse a manager's token.
	request.Hostname, request.Version = j.cfg.hostname(), j.cfg.Version
	grant, err := askManagers(ctx, addresses, token, *request)
	if err != nil {
		return err
	}
	if err = j.enterAsWorker(grant, *request, g, workerKey); err != nil {
		err = withdraw(ctx, j.logger, addresses, token, *request, grant.NodeId, warden.Wrap(op, err))
		request.Key = nil
	}
	return err
}

func (j *autoJoiner) enterAsWorker(grant *api.JoinGrant, request join.Request, g *joinGuard, workerKey *autolock.HostKey) error {
	j.op.Lock()
	defer j.op.Unlock()
	switch {
	case !j.allowed():
		return warden.Errorf(warden.CodeInitialized, "", "a command has put this node into a cluster meanwhile")
	case grant.Role != api.Role_ROLE_WORKER:
		return warden.Errorf(warden.CodeWrongRole, "", "the token is not for a worker")
	}
	if err := j.dir.wipe(j.cfg.Executor); err != nil {
		return err
	}
	if err := j.enter(grant, request.Key, g, workerKey); err != nil {
		return err
	}
	j.logger.Info("joined by itself", "cluster_id", grant.ClusterId, "node_id", grant.NodeId, "zone", grant.Zone)
	return nil
}
