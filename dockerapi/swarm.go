package dockerapi

import (
	"context"
	"net/http"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/internal/sensitive"
	"warden/policy"
)

var swarmRoutes = []route{
	{pattern: "GET /swarm", handle: inspectSwarm},
	{pattern: "POST /swarm/update", handle: updateSwarm},
	{pattern: "GET /swarm/unlockkey", handle: showUnlockKey},
	{pattern: "POST /swarm/init", handle: onOwnNode("create a cluster", initSwarm), call: api.Local_Init_FullMethodName},
	{pattern: "POST /swarm/join", handle: onOwnNode("make a node join", joinSwarm), call: api.Local_Join_FullMethodName},
	{pattern: "POST /swarm/leave", handle: onOwnNode("make a node leave", leaveSwarm), call: api.Local_Leave_FullMethodName},
	{pattern: "POST /swarm/unlock", handle: onOwnNode("unlock a node", unlockSwarm), call: api.Local_Unlock_FullMethodName},
}

func inspectSwarm(r *request) error {
	c, err := r.clusterRecord(r.ctx, false)
	if err != nil {
		return err
	}
	s := swarm.Swarm{
		ClusterInfo: dockerspec.FormatSwarm(c),
		JoinTokens:  swarm.JoinTokens{Worker: r.keptToken(api.Role_ROLE_WORKER), Manager: r.keptToken(api.Role_ROLE_MANAGER)},
	}
	r.server.shown.note(c.GetId(), c.GetMeta(), s.Spec)
	r.w.Header().Set("Cache-Control", "no-store")
	return r.reply(http.StatusOK, s)
}

// updateSwarm checks the whole spec before it changes anything. It then makes one call for each
// kind of change, starting with those that only admins may make.
func updateSwarm(r *request) error {
	var spec dockerspec.SwarmSpec
	if err := r.decode(&spec); err != nil {
		return err
	}
	version, err := r.objectVersion("swarm")
	if err != nil {
		return err
	}
	var rotation *api.RotateCARequest
	lockChanged := false
	err = untilSettled(func() (uint64, error) {
		c, err := r.clusterRecord(r.ctx, false)
		if err != nil {
			return 0, err
		}
		update, rotate, findings := dockerspec.ParseSwarm(&spec, c)
		if err := findings.Err("updating the cluster"); err != nil {
			return 0, err
		}
		if err := r.server.shown.check(version, c.GetId(), c.GetMeta(), dockerspec.FormatSwarmSpec(c)); err != nil {
			return 0, err
		}
		rotation, lockChanged = rotate, update != nil && update.Autolock != nil
		send := func(recipient []byte) error {
			update.UnlockRecipient = recipient
			_, err := r.Control.UpdateCluster(r.ctx, update)
			return err
		}
		switch {
		case update.GetAutolock():
			err = r.withUnlockKey(send)
		case update != nil:
			err = send(nil)
		}
		return c.GetMeta().GetVersion(), err
	})
	if err == nil && r.flag("rotateManagerUnlockKey") && !lockChanged {
		lockChanged = true
		err = r.withUnlockKey(func(recipient []byte) error {
			_, err := r.Control.RotateUnlockKey(r.ctx, &api.RotateUnlockKeyRequest{UnlockRecipient: recipient})
			return err
		})
	}
	if err == nil && rotation != nil {
		_, err = r.Control.RotateCA(r.ctx, rotation)
	}
	if err == nil && r.flag("rotateManagerToken") {
		err = r.mintToken(r.ctx, &api.CreateTokenRequest{Role: api.Role_ROLE_MANAGER, Rotate: true, Zone: r.zone()})
	}
	if err == nil && r.flag("rotateWorkerToken") {
		err = r.mintToken(r.ctx, &api.CreateTokenRequest{Role: api.Role_ROLE_WORKER, Rotate: true, Zone: r.zone()})
	}
	if err != nil {
		return err
	}
	if lockChanged {
		r.awaitResealed()
	}
	return r.reply(http.StatusOK, nil)
}

// mintToken makes a join token, and keeps it for the caller.
func (r *request) mintToken(ctx context.Context, request *api.CreateTokenRequest) error {
	reply, err := r.Control.CreateToken(ctx, request)
	if err == nil {
		r.server.kept.keep(r.ID, tokenName(request.Role), reply.GetId(), sensitive.New([]byte(reply.GetToken())))
		return nil
	}
	// The manager's hint names the flag --zone, which the docker command lacks.
	if err = api.FromError(err); warden.CodeOf(err) == warden.CodeInvalid && request.Zone == "" {
		who, _ := r.Control.WhoAmI(ctx, &api.WhoAmIRequest{})
		if zones := policy.ZonesWith(who.GetGrants(), policy.Maintain); len(zones) > 1 {
			return warden.Hint(err, "set DOCKER_CUSTOM_HEADERS="+zoneHeader+"=ZONE with one of these zones: "+strings.Join(zones, ", "))
		}
	}
	return err
}

// tokenName returns the name under which the server keeps a token.
func tokenName(role api.Role) string { return role.Word() + " token" }

// keptToken returns the join token that the caller has just made, unless the cluster has revoked or
// forgotten it. Otherwise it returns dockerspec.NoToken.
func (r *request) keptToken(role api.Role) string {
	id, text := r.server.kept.show(r.ID, tokenName(role))
	if id == "" {
		return dockerspec.NoToken
	}
	// If this call fails, the token is still shown, because the caller cannot fetch it later.
	reply, err := r.Control.List(r.ctx, &api.ListRequest{Kind: api.Kind_KIND_TOKEN, References: []string{id}})
	if warden.CodeOf(api.FromError(err)) == warden.CodeNotFound || len(reply.GetObjects()) > 0 && reply.Objects[0].GetToken().GetRevokedNs() != 0 {
		return dockerspec.NoToken
	}
	return text
}
