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
	switch r := next.(type) {
	case *api.Service:
		setServiceAuthor(x, as[*api.Service](old), r)
	case *api.Secret:
		setSecretAuthor(x, as[*api.Secret](old), r)
	case *api.Tombstone:
		setMaintainer(x, as[*api.Tombstone](old), r)
	}
}

func setServiceAuthor(x *tx, old, next *api.Service) {
	next.Author = old.GetAuthor()
	if old == nil {
		next.Author = x.cmd.GetActor().Author()
	}
	next.DeployerWrote = old.GetDeployerWrote() || x.guard().limited()
	setChangers(x, old, next)
}

func setSecretAuthor(x *tx, old, next *api.Secret) {
	hasNewValue := next.CurrentVersion != old.GetCurrentVersion()
	hasNewZone := slices.ContainsFunc(next.Zones, func(zone string) bool { return !slices.Contains(old.GetZones(), zone) })
	byJob := x.maker != nil
	takesOverLogin := next.Login != nil && !byJob && (hasNewValue || hasNewZone)

	next.Author = old.GetAuthor()
	if old == nil || takesOverLogin {
		next.Author = x.cmd.GetActor().Author()
	}
	next.DeployerWrote = old.GetDeployerWrote()
	if hasNewValue && !next.DeployerWrote {
		next.DeployerWrote = byUnprotectedJob(x) || x.guard().limited()
	}
}

// byUnprotectedJob reports whether the command stores the values of a job that deployers can
// change.
func byUnprotectedJob(x *tx) bool {
	if x.maker == nil {
		return false
	}
	return !protection(x.txn, x.version(), x.maker.GetSpec().GetZone()).Protects(x.maker.GetServiceName())
}

func setMaintainer(x *tx, old, next *api.Tombstone) {
	next.Maintainer = old.GetMaintainer()
	removesCompromised := old == nil && next.Compromised
	if removesCompromised && x.guard().limited() {
		next.Maintainer = x.cmd.GetActor().Author()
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
