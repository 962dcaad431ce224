package state

import (
	"maps"

	"warden"
	"warden/api"
	"warden/internal/state/quota"
	"warden/policy"
)

// This file connects package quota with the state. db.put and db.delete keep the ledger.

// Quotas returns the use and the limit of each quota of the zone, or nil if the view has no such
// zone. The name "" stands for the secrets and configs without zones.
func (v *View) Quotas(zone string) []*api.QuotaUse {
	z := v.Zone(zone)
	if z == nil && (zone != "" || !v.SeesAllZones()) {
		return nil
	}
	return v.db.use.Report(v.db.cluster(), z)
}

// ruleQuotas checks the limits of a zone or the cluster if they change.
func ruleQuotas(version uint32, old, next map[string]int64) error {
	if version < warden.QuotasVersion || maps.Equal(old, next) {
		return nil
	}
	return quota.Check(next)
}

// keepPeak ignores the proposed Service.quota_peak.
func keepPeak(x *tx, old, next *api.Service) {
	if x.version() >= warden.QuotasVersion {
		next.QuotaPeak = quota.Peak(old, next)
	}
}

// checkQuotas refuses a command that takes a zone beyond a quota. It runs after the operations.
func checkQuotas(x *tx) error {
	// The renewal stores the values that a team's jobs make. What the cluster does otherwise
	// follows from specs that were admitted.
	switch a := x.cmd.GetActor(); {
	case x.version() < warden.QuotasVersion, a.GetKind() == "node", a.GetKind() == policy.KindSystem && a.GetName() != "renewal":
		return nil
	}
	var c *api.Cluster
	var z *api.Zone
	for rise := range x.txn.use.Rises(x.base.use) {
		if c == nil || z.GetName() != rise.Zone {
			c, z = x.cluster(), x.zoneNamed(rise.Zone)
		}
		if !rise.Exceeds(c, z) {
			continue
		}
		// A shared network can grow for a service of another zone. Its deployer learns nothing of
		// this zone, and is bound by the quota of the service's zone.
		if reader := x.reader(); reader != nil && !reader.view.has(rise.Zone) {
			continue
		}
		cmd, subject := describeForQuotas(x)
		if subject == (Key{}) {
			return nil
		}
		if err := cmd.Admit(rise, c, z); err != nil {
			return refusePut(subject.Kind, subject.ID, boundError{err, "quota"})
		}
	}
	return nil
}

// describeForQuotas also returns the object that a refusal names. The key is zero if the command
// asks for nothing, such as an eviction or the move of a volume.
func describeForQuotas(x *tx) (cmd quota.Command, subject Key) {
	for _, op := range x.cmd.GetOperations() {
		switch kind, r := Unwrap(op.GetPut().GetObject()); r.(type) {
		case *api.Service, *api.Secret, *api.Network, *api.Volume, *api.Zone:
			subject = Key{kind, r.GetId()}
		case *api.SecretVersion, *api.CharterItem:
			if subject == (Key{}) {
				subject = Key{kind, r.GetId()}
			}
		}
		if back := op.GetRollBack(); back != nil {
			subject, cmd.Rollback = Key{api.Kind_KIND_SERVICE, back.GetServiceId()}, true
		}
	}
	for key, next := range x.written { // The order does not matter.
		cmd.Changes = append(cmd.Changes, quota.Change{Old: first[any](x.base, key.Kind, byID, key.ID), Next: next})
	}
	cmd.Records, cmd.Admin = (*owners)(x.txn), x.cmd.GetActor().GetKind() != policy.KindSystem && !x.guard().limited()
	return cmd, subject
}

// owners is a version of the tables as quota.Records.
type owners db

func (o *owners) File(id string) *api.Secret { return (&View{db: (*db)(o)}).File(id) }

func (o *owners) Network(id string) *api.Network { return (&View{db: (*db)(o)}).Network(id) }

func (o *owners) SecretVersions(id string) []*api.SecretVersion {
	return (&View{db: (*db)(o)}).SecretVersions(id)
}

func (o *owners) BlocksByNetwork(id string) []*api.AddressBlock {
	return (&View{db: (*db)(o)}).BlocksByNetwork(id)
}

// book keeps the ledger up to date with a change from old to next. Either row may be nil.
func (d *db) book(old, next *row) {
	var was, is any
	if old != nil {
		was = old.record
	}
	if next != nil {
		is = next.record
	}
	if !d.unmetered {
		d.use.Put(was, is, (*owners)(d))
	}
}
