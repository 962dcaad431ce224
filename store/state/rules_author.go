package state

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/policy"
)

// setAuthor records who has created a service, secret or config. For a login, it records who has
// last set the password or added a zone. For a tombstone, it records which maintainer has removed
// the node as compromised. For a service, secret or config, it also records whether a deployer has
// ever written it. It ignores the proposed values.
func setAuthor(x *tx, old, next Record) {
	if x.version() < warden.AuthorsVersion {
		return
	}
	author := x.cmd.GetActor().Author()
	switch r := next.(type) {
	case *api.Service:
		if r.Author = as[*api.Service](old).GetAuthor(); old == nil {
			r.Author = author
		}
		r.DeployerWrote = as[*api.Service](old).GetDeployerWrote() || x.guard().limited()
		setChangers(x, as[*api.Service](old), r)
	case *api.Secret:
		was := as[*api.Secret](old)
		widened := slices.ContainsFunc(r.Zones, func(zone string) bool { return !slices.Contains(was.GetZones(), zone) })
		if r.Author = was.GetAuthor(); old == nil || r.Login != nil && x.maker == nil && (r.CurrentVersion != was.GetCurrentVersion() || widened) {
			r.Author = author
		}
		byJob := x.maker != nil && !protection(x.txn, x.version(), x.maker.GetSpec().GetZone()).Protects(x.maker.GetServiceName())
		r.DeployerWrote = was.GetDeployerWrote() || r.CurrentVersion != was.GetCurrentVersion() && (byJob || x.guard().limited())
	case *api.Tombstone:
		if r.Maintainer = as[*api.Tombstone](old).GetMaintainer(); old == nil && r.Compromised && x.guard().limited() {
			r.Maintainer = author
		}
	}
}

// setChangers records who last changed the service's spec, and who last changed its task. A change
// by the leader itself, such as a rollback, keeps both records. old is nil for a new service.
func setChangers(x *tx, old, next *api.Service) {
	if x.version() < warden.ChangersVersion {
		return
	}
	next.ChangedBy, next.TaskChangedBy = old.GetChangedBy(), old.GetTaskChangedBy()
	actor := x.cmd.GetActor()
	byPerson := actor.GetKind() == policy.KindOperator || actor.GetKind() == policy.KindUID
	if old == nil || !byPerson || proto.Equal(old.Spec, next.Spec) {
		return
	}
	next.ChangedBy = actor.Author()
	if !proto.Equal(old.Spec.GetTask(), next.Spec.GetTask()) {
		next.TaskChangedBy = actor.Author()
	}
}
