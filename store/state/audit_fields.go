package state

import (
	"slices"

	"warden"
	"warden/api"
	"warden/store/state/internal/describe"
)

// This file and package describe are the closed list of what an audit record says about
// an object. Nothing else is copied from an object, because objects also hold keys, the values of
// variables and the data of configs.

// identify returns the kind, ID, name and zones of an object. The zones are those of old and next
// together. Either record may be nil.
func (x *tx) identify(k Key, old, next Record) *api.AuditObject {
	o := x.s.scratch.Object()
	o.Kind, o.Id = k.Kind, k.ID
	for _, r := range [...]Record{old, next} {
		switch r := r.(type) {
		case *api.Node:
			o.Name, o.Zones = r.GetHostname(), append(o.Zones, r.GetZone(), r.GetNextZone())
		case *api.Tombstone:
			o.Name, o.Zones = r.GetHostname(), append(o.Zones, r.GetZone())
		case *api.Zone:
			o.Name, o.Zones = r.GetName(), append(o.Zones, r.GetName())
		case *api.Token:
			o.Name, o.Zones = latest[*api.Operator](x, api.Kind_KIND_OPERATOR, r.GetOperatorId()).GetName(), append(o.Zones, r.GetZone())
		case *api.Service:
			o.Name, o.Zones = r.GetSpec().GetName(), append(o.Zones, r.GetSpec().GetTask().GetZone())
			for _, p := range r.GetSpec().GetPorts() {
				o.Zones = append(o.Zones, p.GetZones()...)
			}
		case *api.Secret:
			o.Name, o.Zones = r.GetName(), append(o.Zones, r.GetZones()...)
		case *api.SecretVersion:
			kind := api.Kind_KIND_SECRET
			if k.Kind == api.Kind_KIND_CONFIG_VERSION {
				kind = api.Kind_KIND_CONFIG
			}
			s := latest[*api.Secret](x, kind, r.GetSecretId())
			o.Name, o.Zones = s.GetName(), append(o.Zones, s.GetZones()...)
		case *api.Exposure:
			_, zone := x.nodeNamed(r.GetNodeId())
			o.Name, o.Zones = r.GetSecretName(), append(o.Zones, zone)
		case *api.Network:
			o.Name, o.Zones = r.GetName(), append(o.Zones, r.GetZones()...)
		case *api.Volume:
			o.Name, o.Zones = r.GetName(), append(o.Zones, r.GetZone())
		case *api.Operator:
			o.Name, o.Zones = r.GetName(), append(o.Zones, r.Zones()...)
		}
	}
	slices.Sort(o.Zones)
	o.Zones = slices.DeleteFunc(slices.Compact(o.Zones), func(zone string) bool { return zone == "" })
	return o
}

// latest is like tx.find, but also finds a record that the command has removed.
func latest[T Record](x *tx, kind api.Kind, id string) T {
	if r := x.find(kind, id); r != nil {
		return as[T](r)
	}
	return as[T](x.before(Key{kind, id}))
}

// nodeNamed returns the host name and the zone of a node, even of a removed one.
func (x *tx) nodeNamed(id string) (hostname, zone string) {
	if n := latest[*api.Node](x, api.Kind_KIND_NODE, id); n != nil {
		return n.GetHostname(), n.GetZone()
	}
	t := latest[*api.Tombstone](x, api.Kind_KIND_TOMBSTONE, id)
	return t.GetHostname(), t.GetZone()
}

// describe returns what the audit log says about the change of an object from old to next. Either
// record may be nil.
func (x *tx) describe(k Key, old, next Record) *api.AuditObject {
	o := x.identify(k, old, next)
	o.Change = changeOf(old, next)
	last := next
	if next == nil {
		last = old
	}
	o.Version = metaOf(last).GetVersion()
	f := x.facts(last)
	if old != nil && next != nil {
		f.AddOldValues(x.facts(old))
	}
	if next != nil {
		f.Add("old_hostname", x.formerName(old, next))
		if was := as[*api.Service](old).GetSpec().GetName(); was != as[*api.Service](next).GetSpec().GetName() {
			f.Add("old_name", was)
		}
		f.Add("variables", describe.ChangedVariables(as[*api.Service](old), as[*api.Service](next))...)
		f.Add("labels", describe.ChangedKeys(as[*api.Node](old).GetLabels(), as[*api.Node](next).GetLabels())...)
		if c := as[*api.Cluster](next); c.GetApplyVersion() >= warden.IdentityVersion {
			f.Issued(as[*api.Cluster](old).GetWorkloadCa(), c.GetWorkloadCa())
		}
		if c := as[*api.Cluster](next); c.GetApplyVersion() >= warden.CompanyCAVersion {
			f.CompanyChanges(as[*api.Cluster](old).GetCompanyCa(), c.GetCompanyCa())
		}
		f.Logins(as[*api.Operator](old), as[*api.Operator](next))
		if k.Kind == api.Kind_KIND_OPERATOR && x.version() >= warden.AuditDetailsVersion {
			f.Job(x.cmd)
		}
		if z := as[*api.Zone](next); z != nil {
			f.EgressChanges(as[*api.Zone](old), z, x.version())
		}
		if old != nil {
			f.Add("changed", describe.ChangedParts(old, next, x.version())...)
		}
	}
	o.Fields = f.List
	return o
}

// facts returns the fields that describe one version of an object.
func (x *tx) facts(r Record) describe.Facts {
	f := x.s.scratch.Facts()
	c := describe.Context{Version: x.version(), Held: isHeld(as[*api.Cluster](r)), Restored: x.restored(as[*api.Node](r)),
		Container: x.isContainer(as[*api.Service](r))}
	switch r := r.(type) {
	case *api.SecretVersion:
		c.Secret = as[*api.Secret](x.find(api.Kind_KIND_SECRET, r.GetSecretId()))
	case *api.Exposure:
		c.Hostname, _ = x.nodeNamed(r.GetNodeId())
	case *api.Volume:
		c.Hostname, _ = x.nodeNamed(r.GetNodeId())
	}
	f.Record(r, c)
	return f
}
