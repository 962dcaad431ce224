package daemon

import (
	"context"
	"math/rand/v2"
	"regexp"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/durable"
	"warden/internal/textfile"
	"warden/join"
	"warden/tokens"
)

// The pause between two attempts to join by itself grows from autoJoinMin to autoJoinMax. A change
// of the token ends the pause.
const (
	autoJoinMin = time.Second
	autoJoinMax = 30 * time.Second
)

// tokenFileMax leaves room for comments in a token file.
const tokenFileMax = 64 << 10

// markJoined records for ever that this host has been in a cluster. The record is written when the
// node starts, so that it also covers a key file that is lost or deleted by hand. A leave and an
// eviction make sure of the record before they remove the key file.
func (s stateDir) markJoined() error {
	if s.has(joinedFile) {
		return nil
	}
	return warden.Wrap("noting that this host has been in a cluster", durable.WriteFile(s.file(joinedFile), nil, 0o600))
}

// mayJoinByItself reports whether the node has a token file, and has never been in a cluster.
func (d *Daemon) mayJoinByItself() bool {
	return d.cfg.JoinTokenFile != "" && d.fresh("") == nil && !d.dir.has(joinedFile)
}

// autoJoinNote says what a daemon without a cluster does about its token file, or returns "".
func (d *Daemon) autoJoinNote() string {
	switch {
	case d.mayJoinByItself():
		return "it keeps trying to join with the token in " + d.cfg.JoinTokenFile
	case d.cfg.JoinTokenFile != "" && d.fresh("") == nil:
		return "it has been in a cluster before, so it does not join by itself"
	}
	return ""
}

// joinByItself tries to join as a worker, until the node is in a cluster or ctx ends.
func (d *Daemon) joinByItself(ctx context.Context) {
	defer d.autoJoined.set(nil)
	var request join.Request
	var last tokens.Token
	var due time.Time
	pause := autoJoinMin
	for again := true; again && d.mayJoinByItself(); again = warden.Sleep(ctx, autoJoinMin/2) {
		token, err := readToken(ctx, d.cfg.JoinTokenFile)
		if err == nil && (token.ID != last.ID || token.Key() != last.Key()) {
			last, pause, due, request.Key = token, autoJoinMin, time.Time{}, nil
		}
		if err != nil {
			due = time.Time{}
		} else if time.Now().Before(due) {
			continue
		} else {
			err = d.joinAsWorker(ctx, token, &request)
			due, pause = time.Now().Add(pause/2+rand.N(pause/2)), min(2*pause, autoJoinMax)
		}
		if ctx.Err() == nil {
			d.autoJoined.note(err, d.logger, "cannot join yet")
		}
	}
}

// joinAsWorker makes one attempt. The request keeps its key for the next attempt, so that a lost
// reply does not create a second node. d.op is not held while the managers are asked, so hosts that
// never answer hold up no command.
func (d *Daemon) joinAsWorker(ctx context.Context, token tokens.Token, request *join.Request) (err error) {
	const op = "joining"
	if err := d.dir.unwritable(); err != nil {
		return warden.Wrap(op, err)
	}
	g, err := d.cfg.joinGuard(ctx)
	if err != nil {
		return err
	}
	d.op.Lock()
	if err = d.fresh(""); err == nil {
		err = d.beginJoin(g, request)
	}
	d.op.Unlock()
	if err != nil {
		return warden.Wrap(op, err)
	}
	r := new(api.LocalJoinRequest)
	if r.Addresses, err = d.cfg.Discovery.Find(ctx); err != nil {
		return err
	}
	if request.Key == nil {
		if request.Key, err = ca.NewKey(); err != nil {
			return warden.Wrap(op, err)
		}
	}
	// Without an address to advertise, managers of every version refuse a manager's token.
	request.Hostname, request.Version = d.cfg.hostname(), d.cfg.Version
	grant, err := askManagers(ctx, r.Addresses, token, *request)
	if err != nil {
		return err
	}
	if err = d.enterAsWorker(grant, *request, g); err != nil {
		err = d.withdraw(ctx, r, token, *request, grant.NodeId, warden.Wrap(op, err))
		request.Key = nil
	}
	return err
}

func (d *Daemon) enterAsWorker(grant *api.JoinGrant, request join.Request, g *joinGuard) error {
	d.op.Lock()
	defer d.op.Unlock()
	switch {
	case !d.mayJoinByItself():
		return warden.Errorf(warden.CodeInitialized, "", "a command has put this node into a cluster meanwhile")
	case grant.Role != api.Role_ROLE_WORKER:
		return warden.Errorf(warden.CodeWrongRole, "", "the token is not for a worker")
	}
	if err := d.dir.wipe(d.cfg.Executor); err != nil {
		return err
	}
	if err := d.enter(grant, request.Key, g); err != nil {
		return err
	}
	d.logger.Info("joined by itself", "cluster_id", grant.ClusterId, "node_id", grant.NodeId, "zone", grant.Zone)
	return nil
}

var (
	commentPattern = regexp.MustCompile(`#[^\r\n]*`)
	tokenPattern   = regexp.MustCompile(`(WDN[A-Z]{3}|SWMTKN)-[0-9A-Za-z-]+`)
)

// readToken reads the join token in a file. The file may have other text, such as comments or all
// that `wardenctl swarm join-token` prints. No error quotes the file.
func readToken(ctx context.Context, path string) (tokens.Token, error) {
	const hint = "write the output of `wardenctl swarm join-token --quiet worker` to that file; the daemon needs no restart"
	text, err := textfile.Read(ctx, path, tokenFileMax)
	if err != nil {
		return tokens.Token{}, warden.Hint(err, hint)
	}
	op := "reading " + path
	switch found := slices.Compact(tokenPattern.FindAllString(commentPattern.ReplaceAllString(string(text), ""), -1)); len(found) {
	case 0:
		err = warden.Errorf(warden.CodeInvalid, op, "the file has no join token, which begins with %s", tokens.Prefix)
	case 1:
		token, err := tokens.Parse(found[0])
		return token, warden.Wrap(op, err)
	default:
		err = warden.Errorf(warden.CodeInvalid, op, "the file has several tokens")
	}
	return tokens.Token{}, warden.Hint(err, hint)
}
