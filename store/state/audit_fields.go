package state

import (
	"encoding/hex"
	"slices"

	"warden"
	"warden/api"
	"warden/store/state/internal/describe"
)

// This file and facts.go in package describe are the closed list of what an audit record says about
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
		f.Add("variables", describe.ChangedVariables(as[*api.Service](old), as[*api.Service](next))...)
		f.Add("labels", describe.ChangedKeys(as[*api.Node](old).GetLabels(), as[*api.Node](next).GetLabels())...)
		if c := as[*api.Cluster](next); c.GetApplyVersion() >= warden.IdentityVersion {
			f.Issued(as[*api.Cluster](old).GetWorkloadCa(), c.GetWorkloadCa())
		}
		f.Logins(as[*api.Operator](old), as[*api.Operator](next))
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
	switch r := r.(type) {
	case *api.Cluster:
		f.Cluster(r, isHeld(r))
	case *api.Node:
		f.Add("role", r.GetRole().Word())
		f.Add("desired_role", r.GetDesiredRole().Word())
		f.Add("availability", r.GetAvailability().Word())
		f.Add("zone", r.GetZone())
		f.Add("next_zone", r.GetNextZone())
		f.Add("key_hash", hex.EncodeToString(r.GetKeyHash()))
		f.Add("next_key_hash", hex.EncodeToString(r.GetNextKeyHash()))
		f.Add("added_addresses", r.GetAddedIps()...)
		f.Flag("approved", r.GetApprovedNs() != 0)
		f.Flag("restored", x.restored(r))
	case *api.Tombstone:
		f.Add("role", r.GetRole().Word())
		f.Flag("compromised", r.GetCompromised())
	case *api.Zone:
		f.Zone(r, x.version())
		if x.version() >= warden.GuardVersion {
			f.Number("charter_entries", r.GetGuard().GetLength())
			f.Add("charter_pin", hex.EncodeToString(r.GetGuard().GetPin()))
		}
	case *api.Token:
		if r.GetOperatorId() == "" {
			f.Add("role", r.GetRole().Word())
		}
		f.Add("operator", r.GetOperatorId())
		f.Seconds("static_seconds", r.GetStaticNs())
		f.Add("hostname", r.GetHostname())
		f.Add("cidr", r.GetCidr())
		f.Add("expires", describe.TimeText(r.GetExpiresNs()))
		f.Number("uses", r.GetUses())
		f.Number("uses_max", r.GetUsesMax())
		f.Flag("revoked", r.GetRevokedNs() != 0)
	case *api.Service:
		f.Service(r, x.version())
		if id := r.GetSpec().GetTask().GetIdentity(); x.version() >= warden.IdentityVersion {
			f.Flag("identity", id != nil)
			f.Add("identity_dns", id.GetDnsNames()...)
		}
		if x.version() >= warden.AudiencesVersion {
			f.Add("audiences", r.GetSpec().GetTask().GetIdentity().GetAudiences()...)
		}
		if x.version() >= warden.LostVolumesVersion {
			f.Number("lost_volumes", uint64(len(r.GetLostVolumes())))
			f.Flag("volumes_held", r.GetVolumesHeld())
		}
		if r.GetRounds() != nil {
			f.Rounds(r)
		}
		if x.stopped(r) {
			f.Add("container", "stopped")
		} else if x.isContainer(r) {
			f.Add("container", "started")
		}
	case *api.Secret:
		f.Number("current_version", r.GetCurrentVersion())
		f.Add("allowed_zones", r.GetZones()...)
		f.Add("registry", r.GetLogin().GetRegistry())
		f.Flag("generated", x.version() >= warden.GenerateVersion && r.GetRecipe() != nil)
		if x.version() >= warden.RoundsVersion {
			f.Seconds("rotate_every_seconds", r.GetRotateEveryNs())
		}
	case *api.SecretVersion:
		f.Add("secret", r.GetSecretId())
		f.Number("secret_version", r.GetVersion())
		of := as[*api.Secret](x.find(api.Kind_KIND_SECRET, r.GetSecretId()))
		f.Flag("generated", x.version() >= warden.GenerateVersion && of.GetRecipe() != nil && of.GetCurrentVersion() == r.GetVersion())
	case *api.Exposure:
		hostname, _ := x.nodeNamed(r.GetNodeId())
		f.Add("node", r.GetNodeId())
		f.Add("hostname", hostname)
		f.Add("secret", r.GetSecretId())
		f.Number("secret_version", r.GetVersion())
		f.Add("since", describe.TimeText(r.GetFirstNs()))
	case *api.Network:
		f.Add("subnet", r.GetSubnet())
		f.Flag("internal", r.GetInternal())
		f.Flag("attachable", r.GetAttachable())
	case *api.Volume:
		hostname, _ := x.nodeNamed(r.GetNodeId())
		f.Add("node", r.GetNodeId())
		f.Add("hostname", hostname)
		f.Add("service", r.GetServiceName())
		f.Flag("removing", r.GetRemoving())
		if x.version() >= warden.LostVolumesVersion && r.GetConfirmed() {
			f.Flag("confirmed", true)
			f.Number("slot", r.GetSlot())
		}
		if x.version() >= warden.VolumeTransferVersion && r.GetMovedTo() != "" {
			f.Add("moved_to", r.GetMovedTo())
		}
	case *api.Operator:
		f.Add("grants", describe.Texts(r.GetGrants(), (*api.Grant).Text)...)
		var keys, next []string
		for _, k := range r.GetKeys() {
			if k.GetOidc() == nil {
				keys = append(keys, k.GetId()+":"+hex.EncodeToString(k.GetHash()))
			}
			if len(k.GetNextHash()) > 0 {
				next = append(next, k.GetId()+":"+hex.EncodeToString(k.GetNextHash()))
			}
		}
		f.Add("keys", keys...)
		f.Add("next_keys", next...)
		if x.version() >= warden.DockerTLSVersion {
			f.Add("subjects", r.GetSubjects()...)
		}
		if x.version() >= warden.OIDCVersion {
			f.Add("oidc_bindings", r.GetOidcBindings()...)
		}
	}
	return f
}
