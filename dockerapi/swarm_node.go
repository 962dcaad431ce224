package dockerapi

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/internal/placing/rootless"
)

// onOwnNode refuses a handler to operators, because the handler acts on the daemon that is asked.
// The refusal quotes action, such as "unlock a node".
func onOwnNode(action string, handle func(*request) error) func(*request) error {
	return func(r *request) error {
		if r.Local == nil {
			r.reportRefusal(warden.CodeDenied, "", "")
			return warden.Hint(warden.Errorf(warden.CodeDenied, "", "only a user at the node's own socket may %s", action),
				"run the command on the node, with DOCKER_HOST set to the daemon's --docker-socket")
		}
		return handle(r)
	}
}

// firstTokensPatience is how long a new cluster may take for its first changes.
const firstTokensPatience = 10 * time.Second

// initSwarm creates a cluster, and mints the join tokens that clients fetch next. If the caller
// does not fetch a token within keptFor, nobody ever learns that token.
func initSwarm(r *request) error {
	var body swarm.InitRequest
	if err := r.decode(&body); err != nil {
		return err
	}
	request, findings := dockerspec.ParseInit(&body)
	if err := findings.Err("creating a cluster"); err != nil {
		return err
	}
	var reply *api.InitReply
	send := func(recipient []byte) (err error) {
		request.UnlockRecipient = recipient
		reply, err = r.Local.Init(r.ctx, request)
		return err
	}
	var err error
	if request.Autolock {
		err = r.withUnlockKey(send)
	} else {
		err = send(nil)
	}
	if err != nil {
		return asMember(err)
	}
	r.awaitOwnNode()
	ctx, cancel := context.WithTimeout(r.ctx, firstTokensPatience)
	defer cancel()
	for _, role := range []api.Role{api.Role_ROLE_WORKER, api.Role_ROLE_MANAGER} {
		// A failure must not fail the request, because the cluster already exists.
		if err := r.mintToken(ctx, &api.CreateTokenRequest{Role: role}); err != nil {
			r.server.cfg.Logger.Warn("failed to mint the first join token", "role", role.Word(), "error", api.FromError(err))
		}
	}
	info, _ := r.Local.Info(ctx, &api.InfoRequest{}) // The answer only chooses a message.
	if request.Availability != api.Availability_AVAILABILITY_ACTIVE && info.GetExecutor() != rootless.Executor {
		r.server.cfg.Logger.Info("this manager runs no tasks: services start once a worker has joined",
			"hint", "join a worker. To run tasks on this manager, where a task that escapes gets every key, "+
				"run `docker node update --availability active "+reply.GetNodeId()+"`")
	}
	return r.reply(http.StatusOK, reply.GetNodeId())
}

func joinSwarm(r *request) error {
	var body swarm.JoinRequest
	if err := r.decode(&body); err != nil {
		return err
	}
	request, findings := dockerspec.ParseJoin(&body)
	if err := findings.Err("joining"); err != nil {
		// A script that runs again has no valid token, and expects Swarm's error for a member.
		if info, _ := r.Local.Info(r.ctx, &api.InfoRequest{}); info.GetNodeId() != "" && !info.GetNeedsApproval() {
			return errMember
		}
		return err
	}
	reply, err := r.Local.Join(r.ctx, request)
	if err != nil {
		return asMember(err)
	}
	for _, text := range reply.GetWarnings() { // Docker's answer has no body.
		r.w.Header().Add("Warning", "199 - "+strconv.QuoteToASCII(text))
	}
	r.awaitOwnNode()
	return r.reply(http.StatusOK, nil)
}

// Timing of the wait for a new node to become ready.
const (
	readyPatience = 5 * time.Second
	readyLook     = 25 * time.Millisecond
)

// awaitOwnNode waits until this node has a session, as Swarm does, because scripts go on to list or
// promote the node. A manager also waits until its record shows it as ready. The node is a member
// even if the wait fails.
func (r *request) awaitOwnNode() {
	ctx, cancel := context.WithTimeout(r.ctx, readyPatience)
	defer cancel()
	for !r.ownNodeReady(ctx) && warden.Sleep(ctx, readyLook) {
	}
}

func (r *request) ownNodeReady(ctx context.Context) bool {
	info, _ := r.Local.Info(ctx, &api.InfoRequest{})
	if info.GetSessionManager() == "" || info.GetRole() != api.Role_ROLE_MANAGER {
		return info.GetSessionManager() != ""
	}
	for line := range r.Source.Browse(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_NODE, Reference: info.GetNodeId()}) {
		return hasReported(line)
	}
	return false
}

// hasReported reports whether the leader knows the state and the description of a node.
func hasReported(line *api.Line) bool {
	return line.GetNode().GetLiveness() != api.Liveness_LIVENESS_UNKNOWN && line.GetObject().GetNode().GetDescription() != nil
}

var errMember = dockerError(http.StatusServiceUnavailable, `This node is already part of a swarm. Use "docker swarm leave" to leave this swarm and join another one.`)

// asMember returns errMember if err says that the node already belongs to a cluster.
func asMember(err error) error {
	if warden.CodeOf(api.FromError(err)) == warden.CodeInitialized {
		return errMember
	}
	return err
}

func leaveSwarm(r *request) error {
	reply, err := r.Local.Leave(r.ctx, &api.LeaveRequest{Force: r.flag("force")})
	if err == nil {
		r.logWarnings("this node has left the cluster", reply.GetWarnings())
		return r.reply(http.StatusOK, nil)
	}
	switch warden.CodeOf(api.FromError(err)) {
	case warden.CodeUninitialized:
		return dockerError(http.StatusServiceUnavailable, "This node is not part of a swarm")
	case warden.CodeLocked:
		if info, _ := r.Local.Info(r.ctx, &api.InfoRequest{}); info.IsLockedWorker() {
			return dockerError(http.StatusServiceUnavailable, "%s", withHint(api.FromError(err)))
		}
		return dockerError(http.StatusServiceUnavailable, "Swarm is encrypted and locked, and leaving deletes this manager's copy of the state. Unlock it first, or use `--force`.")
	case warden.CodeInUse:
		return dockerError(http.StatusServiceUnavailable, "You are attempting to leave the swarm on a node that is participating as a manager. "+
			"Demote it first with `docker node demote`, or the remaining managers still count it for their majority. "+
			"If the last manager leaves, the cluster and all its secrets are lost. Use `--force` to leave all the same.")
	}
	return err
}

// logWarnings logs the warnings of a call whose answer in Docker's API has no field for warnings.
func (r *request) logWarnings(event string, warnings []string, args ...any) {
	for _, warning := range warnings {
		r.server.cfg.Logger.Warn(event, append([]any{"caller", r.ID, "note", warning}, args...)...)
	}
}
