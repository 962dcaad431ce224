package cluster

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/secrets"
	"warden/internal/keys/companyca"
	"warden/store"
)

// companyPlan applies one kind of change to c, which is a copy of v's cluster record.
type companyPlan func(v *store.View, c *api.Cluster, now time.Time) (changed bool, err error)

// changeCompanyCA makes one change of the company CA.
func changeCompanyCA(ctx context.Context, s *core.Call, r *api.UpdateClusterRequest) (*api.ChangeReply, error) {
	const op = "changing the company CA"
	if !proto.Equal(r, &api.UpdateClusterRequest{CompanyCa: r.CompanyCa}) {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the same call cannot change settings"), "make two calls")
	}
	switch change := r.CompanyCa; {
	case change.GetRequest() != nil:
		return commitCompany(ctx, s, "requesting a company CA", "request company CA", (*companyReport).requested,
			func(v *store.View, c *api.Cluster, now time.Time) (bool, error) {
				if secrets.EvictionPending(v) {
					return false, evictionUnfinished()
				}
				return companyca.Request(c, change.GetRequest(), now)
			})
	case change.GetInstall() != nil:
		return commitCompany(ctx, s, "installing the company CA", "install company CA", (*companyReport).installed,
			func(_ *store.View, c *api.Cluster, now time.Time) (bool, error) {
				return companyca.Install(c, change.GetInstall(), now)
			})
	case change.GetRevoked() != "":
		return commitCompany(ctx, s, "forgetting a revoked company CA", "forget revoked company CA", (*companyReport).revoked,
			func(_ *store.View, c *api.Cluster, now time.Time) (bool, error) {
				return true, companyca.Revoked(c, change.GetRevoked(), now)
			})
	case change.GetRemove():
		return commitCompany(ctx, s, "removing the company CA", "remove company CA", (*companyReport).removed,
			func(_ *store.View, c *api.Cluster, now time.Time) (bool, error) {
				return companyca.Remove(c, now), nil
			})
	}
	return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the call names no change that this manager knows"),
		"see `wardenctl identity company --help`")
}

// evictionUnfinished refuses a new key while a removed manager may still be a member of raft, and
// would get the key through the log.
func evictionUnfinished() error {
	return warden.Hint(warden.Errorf(warden.CodeConflict, "",
		"a removed manager could learn the new key, because its removal is not finished"),
		"try again in a moment; if the refusal stays, restart the leader's daemon, so that the next leader replaces the cluster's keys")
}

// commitCompany commits what plan changes, with the action for the audit log. tell writes the notes
// and warnings of the reply. plan does not run if a call with the same request ID has been
// committed.
func commitCompany(ctx context.Context, s *core.Call, op, action string,
	tell func(*companyReport), plan companyPlan) (*api.ChangeReply, error) {
	var told companyReport
	reply, err := s.Commit(ctx, func(v *store.View) (core.Change, error) {
		c, now := api.Clone(v.Cluster()), time.Now()
		ch := core.Change{Kind: api.Kind_KIND_CLUSTER, ID: c.Id, Action: action}
		changed := false
		if s.Request.Effect(v) == nil {
			var err error
			if changed, err = plan(v, c, now); err != nil {
				return ch, warden.Wrap(op, err)
			}
		}
		if !changed {
			ch.Already = c.Meta
		}
		told = companyReport{v: v, before: v.Cluster().CompanyCa, after: c.CompanyCa, now: now.UnixNano()}
		tell(&told)
		ch.Ops, ch.Warnings = []*api.Operation{store.Put(c, c.Meta.Version)}, told.warnings
		return ch, nil
	})
	if err == nil {
		reply.Notes = told.notes
	}
	return reply, err
}
