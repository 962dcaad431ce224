package state

import (
	"cmp"
	"iter"
	"slices"

	"warden"
	"warden/api"
	"warden/policy"
)

// This file decides which records an operator sees. docs/reference/roles.md has the rules as a
// table.

// Narrow returns the view as the operator sees it. Every getter, list and iterator of that view,
// and Resolve, treats a record that the operator may not see as if it did not exist. A nil operator
// sees only the cluster record. Narrow copies nothing, and returns v itself for an admin.
//
// A record that the operator may change is returned as it is stored, apart from fields that the
// store sets, so that a change can be planned from it. Pass a record through Shown before it leaves
// the manager.
func (v *View) Narrow(o *api.Operator) *View {
	if policy.Holds(o.GetGrants(), policy.Administer, "") {
		return v
	}
	narrowed := *v
	narrowed.sight = sightOf(o)
	return &narrowed
}

// Whole returns the view without the limits that Narrow has set.
func (v *View) Whole() *View {
	if v.sight == nil {
		return v
	}
	whole := *v
	whole.sight = nil
	return &whole
}

// SeesAllZones reports whether the view holds the records of every zone.
func (v *View) SeesAllZones() bool { return v.sight == nil || v.sight.view.all }

// Declared reports whether the zone exists, even if the view hides the zone. It is meant for the
// zones that a visible record names.
func (v *View) Declared(zone string) bool { return v.Whole().Zone(zone) != nil }

// Sees reports whether the grants show a record of the kind that names these zones. It is for
// callers that have only a description of the record, such as a line of the audit log. A record
// without zones needs a grant for the whole cluster. Tokens, exposures and address blocks need one,
// too, because their zones alone do not decide who sees them. Pure.
func Sees(grants []*api.Grant, kind api.Kind, zones []string) bool {
	switch kind {
	case api.Kind_KIND_CLUSTER, api.Kind_KIND_OPERATOR, api.Kind_KIND_TOKEN, api.Kind_KIND_EXPOSURE, api.Kind_KIND_ADDRESS_BLOCK:
		zones = nil
	}
	return extentOf(grants, policy.View).hasAny(zones)
}

// sight holds the zones in which an operator has the rights to view, to read logs, to read and to
// maintain. These rights decide what the operator sees.
type sight struct {
	operatorID                 string
	view, logs, read, maintain extent
}

func sightOf(o *api.Operator) *sight {
	g := o.GetGrants()
	return &sight{o.GetId(), extentOf(g, policy.View), extentOf(g, policy.Logs), extentOf(g, policy.Read), extentOf(g, policy.Maintain)}
}

// extent is the set of zones in which a right applies.
type extent struct {
	all   bool
	zones []string
}

func extentOf(grants []*api.Grant, right policy.Right) extent {
	e := extent{all: policy.Holds(grants, right, "")}
	for _, g := range grants {
		if role, _ := policy.RoleNamed(g.GetRole()); slices.Contains(role.Rights, right) {
			e.zones = append(e.zones, g.GetZones()...)
		}
	}
	return e
}

func (e extent) has(zone string) bool { return e.all || slices.Contains(e.zones, zone) }

func (e extent) hasAny(zones []string) bool { return e.all || slices.ContainsFunc(zones, e.has) }

// sees reports whether the operator may know that the record exists. db must not be narrowed. A
// kind without a rule is hidden.
func (s *sight) sees(db source, record any) bool {
	if s.view.all {
		return true
	}
	seesID := func(kind api.Kind, id string) bool { return s.sees(db, first[Record](db, kind, byID, id)) }
	switch r := record.(type) {
	case *api.Cluster, *api.StoredResult:
		return true
	case *api.Zone:
		return s.view.has(r.GetName())
	case *api.Node:
		return s.view.has(r.GetZone())
	case *api.Tombstone:
		return s.view.has(r.GetZone())
	case *api.Service:
		return s.view.has(r.GetSpec().GetTask().GetZone())
	case *api.Task:
		return s.view.has(r.GetSpec().GetZone())
	case *api.Network:
		return s.view.hasAny(r.GetZones())
	case *api.Secret:
		if len(r.GetZones()) > 0 {
			return s.view.hasAny(r.GetZones())
		}
		// The spec of a visible service names its secrets anyway.
		for user := range each[*api.Service](db, api.Kind_KIND_SERVICE, bySecret, r.GetId()) {
			if s.sees(db, user) {
				return true
			}
		}
	case *api.SecretVersion:
		return seesID(secretKind(r.GetConfig()), r.GetSecretId())
	case *api.Exposure:
		return (seesID(api.Kind_KIND_NODE, r.GetNodeId()) || seesID(api.Kind_KIND_TOMBSTONE, r.GetNodeId())) && seesID(api.Kind_KIND_SECRET, r.GetSecretId())
	case *api.AddressBlock:
		return seesID(api.Kind_KIND_NODE, r.GetNodeId()) || seesID(api.Kind_KIND_NETWORK, r.GetNetworkId())
	case *api.Volume: // A volume keeps its zone when its node moves.
		return s.view.has(r.GetZone()) && seesID(api.Kind_KIND_NODE, r.GetNodeId())
	case *api.Token:
		return r.GetRole() == api.Role_ROLE_WORKER && s.maintain.has(cmp.Or(r.GetZone(), warden.DefaultZone))
	case *api.Operator:
		return r.GetId() == s.operatorID
	}
	return false
}

// pass returns the record as a view with this sight holds it, or nil if the record is hidden. A nil
// sight passes every record unchanged.
func (s *sight) pass(db source, record any) any {
	switch {
	case s == nil:
		return record
	case s.sees(db, record):
		return s.redacted(db, record)
	}
	return nil
}

// source is what records are read from: a version of the tables, or a lens on one.
type source interface {
	lookup(i *index, key string) any
	scan(q query) iter.Seq[any]
}

// txn returns the records of the view. Code that reads v.db instead sees every zone.
func (v *View) txn() source {
	if v.sight == nil {
		return v.db
	}
	return lens{v.db, v.sight}
}

// lens is a source that skips the records that an operator does not see.
type lens struct {
	db    *db
	sight *sight
}

func (l lens) lookup(i *index, key string) any {
	if record := l.db.lookup(i, key); record != nil {
		return l.sight.pass(l.db, record)
	}
	return nil
}

func (l lens) scan(q query) iter.Seq[any] {
	return func(yield func(any) bool) {
		for record := range l.db.scan(q) {
			seen := l.sight.pass(l.db, record)
			if seen != nil && !yield(seen) {
				return
			}
		}
	}
}
