package state

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"time"

	"warden"
	"warden/api"
	"warden/store/state/internal/describe"
)

// This file is the closed list of what an audit record says about an object. Nothing else is copied
// from an object, because objects also hold keys, the values of variables and the data of configs.

// identify returns the kind, ID, name and zones of an object. The zones are those of old and next
// together. Either record may be nil.
func (x *tx) identify(k Key, old, next Record) *api.AuditObject {
	o := x.s.scratch.objects.one()
	o.Kind, o.Id, o.Zones = k.Kind, k.ID, x.s.scratch.texts.take(4)[:0]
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
		f.addOldValues(x.facts(old))
	}
	if next != nil {
		f.add("old_hostname", x.formerName(old, next))
		f.add("variables", describe.ChangedVariables(as[*api.Service](old), as[*api.Service](next))...)
		f.add("labels", describe.ChangedKeys(as[*api.Node](old).GetLabels(), as[*api.Node](next).GetLabels())...)
		if c := as[*api.Cluster](next); c.GetApplyVersion() >= warden.IdentityVersion {
			f.issued(as[*api.Cluster](old).GetWorkloadCa(), c.GetWorkloadCa())
		}
		if old != nil {
			f.add("changed", describe.ChangedParts(old, next, x.version())...)
		}
	}
	o.Fields = f.list
	return o
}

// facts is a list of fields under construction. All methods but put leave out empty values.
type facts struct {
	list    []*api.AuditField
	scratch *auditScratch
}

func (f *facts) put(name string, values []string) {
	field := f.scratch.fields.one()
	field.Name, field.Values = name, values
	f.list = append(f.list, field)
}

func (f *facts) add(name string, values ...string) {
	if len(values) > 1 || len(values) == 1 && values[0] != "" {
		// With a copy, the caller's list can stay on the stack.
		f.put(name, append(f.scratch.texts.take(len(values))[:0], values...))
	}
}

func (f facts) find(name string) []string {
	for _, field := range f.list {
		if field.Name == name {
			return field.Values
		}
	}
	return nil
}

func (f *facts) number(name string, n uint64) {
	if n != 0 {
		f.add(name, strconv.FormatUint(n, 10))
	}
}

func (f *facts) flag(name string, set bool) {
	if set {
		f.add(name, "true")
	}
}

func (f *facts) seconds(name string, ns int64) {
	if ns != 0 {
		f.add(name, strconv.FormatInt(ns/1e9, 10))
	}
}

// digest adds the SHA-256 sum of a certificate.
func (f *facts) digest(name string, der []byte) { f.add(name, digestText(der)) }

func digestText(der []byte) string {
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:])
}

func timeText(ns int64) string { return time.Unix(0, ns).UTC().Format(time.RFC3339) }

// addOldValues adds a field "old_NAME" for each field whose values differ from those in old. Such a
// field has no values if old lacks the field.
func (f *facts) addOldValues(old facts) {
	next := *f
	for _, field := range next.list {
		if was := old.find(field.Name); !slices.Equal(was, field.Values) {
			f.put("old_"+field.Name, was)
		}
	}
	for _, field := range old.list {
		if next.find(field.Name) == nil {
			f.put("old_"+field.Name, field.Values)
		}
	}
}

// facts returns the fields that describe one version of an object.
func (x *tx) facts(r Record) facts {
	f := facts{x.s.scratch.lists.take(16)[:0], &x.s.scratch}
	switch r := r.(type) {
	case *api.Cluster:
		f.cluster(r)
	case *api.Node:
		f.add("role", r.GetRole().Word())
		f.add("desired_role", r.GetDesiredRole().Word())
		f.add("availability", r.GetAvailability().Word())
		f.add("zone", r.GetZone())
		f.add("next_zone", r.GetNextZone())
		f.add("key_hash", hex.EncodeToString(r.GetKeyHash()))
		f.add("next_key_hash", hex.EncodeToString(r.GetNextKeyHash()))
		f.add("added_addresses", r.GetAddedIps()...)
		f.flag("approved", r.GetApprovedNs() != 0)
		f.flag("restored", x.restored(r))
	case *api.Tombstone:
		f.add("role", r.GetRole().Word())
		f.flag("compromised", r.GetCompromised())
	case *api.Zone:
		f.zone(r, x.version())
		if x.version() >= warden.GuardVersion {
			f.number("charter_entries", r.GetGuard().GetLength())
			f.add("charter_pin", hex.EncodeToString(r.GetGuard().GetPin()))
		}
	case *api.Token:
		if r.GetOperatorId() == "" {
			f.add("role", r.GetRole().Word())
		}
		f.add("operator", r.GetOperatorId())
		f.seconds("static_seconds", r.GetStaticNs())
		f.add("hostname", r.GetHostname())
		f.add("cidr", r.GetCidr())
		f.add("expires", timeText(r.GetExpiresNs()))
		f.number("uses", r.GetUses())
		f.number("uses_max", r.GetUsesMax())
		f.flag("revoked", r.GetRevokedNs() != 0)
	case *api.Service:
		f.service(r)
		if id := r.GetSpec().GetTask().GetIdentity(); x.version() >= warden.IdentityVersion {
			f.flag("identity", id != nil)
			f.add("identity_dns", id.GetDnsNames()...)
		}
		if x.version() >= warden.AudiencesVersion {
			f.add("audiences", r.GetSpec().GetTask().GetIdentity().GetAudiences()...)
		}
		if x.version() >= warden.LostVolumesVersion {
			f.number("lost_volumes", uint64(len(r.GetLostVolumes())))
			f.flag("volumes_held", r.GetVolumesHeld())
		}
		if r.GetRounds() != nil {
			f.rounds(r)
		}
		if x.stopped(r) {
			f.add("container", "stopped")
		} else if x.isContainer(r) {
			f.add("container", "started")
		}
	case *api.Secret:
		f.number("current_version", r.GetCurrentVersion())
		f.add("allowed_zones", r.GetZones()...)
		f.add("registry", r.GetLogin().GetRegistry())
		f.flag("generated", x.version() >= warden.GenerateVersion && r.GetRecipe() != nil)
		if x.version() >= warden.RoundsVersion {
			f.seconds("rotate_every_seconds", r.GetRotateEveryNs())
		}
	case *api.SecretVersion:
		f.add("secret", r.GetSecretId())
		f.number("secret_version", r.GetVersion())
		of := as[*api.Secret](x.find(api.Kind_KIND_SECRET, r.GetSecretId()))
		f.flag("generated", x.version() >= warden.GenerateVersion && of.GetRecipe() != nil && of.GetCurrentVersion() == r.GetVersion())
	case *api.Exposure:
		hostname, _ := x.nodeNamed(r.GetNodeId())
		f.add("node", r.GetNodeId())
		f.add("hostname", hostname)
		f.add("secret", r.GetSecretId())
		f.number("secret_version", r.GetVersion())
		f.add("since", timeText(r.GetFirstNs()))
	case *api.Network:
		f.add("subnet", r.GetSubnet())
		f.flag("internal", r.GetInternal())
		f.flag("attachable", r.GetAttachable())
	case *api.Volume:
		hostname, _ := x.nodeNamed(r.GetNodeId())
		f.add("node", r.GetNodeId())
		f.add("hostname", hostname)
		f.add("service", r.GetServiceName())
		f.flag("removing", r.GetRemoving())
		if x.version() >= warden.LostVolumesVersion && r.GetConfirmed() {
			f.flag("confirmed", true)
			f.number("slot", r.GetSlot())
		}
	case *api.Operator:
		f.add("grants", texts(r.GetGrants(), (*api.Grant).Text)...)
		var keys, next []string
		for _, k := range r.GetKeys() {
			keys = append(keys, k.GetId()+":"+hex.EncodeToString(k.GetHash()))
			if len(k.GetNextHash()) > 0 {
				next = append(next, k.GetId()+":"+hex.EncodeToString(k.GetNextHash()))
			}
		}
		f.add("keys", keys...)
		f.add("next_keys", next...)
		if x.version() >= warden.DockerTLSVersion {
			f.add("subjects", r.GetSubjects()...)
		}
	}
	return f
}

func (f *facts) cluster(c *api.Cluster) {
	f.number("apply_version", uint64(c.GetApplyVersion()))
	f.digest("root", c.GetRootCert())
	f.digest("issuing_ca", c.GetIssuingCert())
	f.seconds("cert_expiry_seconds", c.GetLeafTtlNs())
	f.flag("autolock", c.GetAutolock())
	f.add("unlock_key_id", c.GetUnlockKeyId())
	if split := c.GetUnlockShares(); split != nil && c.GetApplyVersion() >= warden.SharesVersion {
		f.number("unlock_shares", uint64(len(split.GetDigests())))
		f.number("unlock_threshold", uint64(split.GetThreshold()))
	}
	if c.GetApplyVersion() >= warden.AutoUnlockVersion {
		f.flag("auto_unlock", c.GetAutoUnlock())
	}
	if c.GetApplyVersion() >= warden.SharesRequiredVersion {
		f.flag("shares_required", c.GetSharesRequired())
	}
	f.number("keyset_generation", c.GetKeysetGeneration())
	f.number("dek_generation", c.GetDekGeneration())
	f.add("address_pools", c.GetAddressPools()...)
	f.number("data_path_port", uint64(c.GetDataPathPort()))
	if c.GetPlacementStrategy() != 0 {
		f.add("placement_strategy", c.GetPlacementStrategy().Word())
	}
	f.seconds("audit_retention_seconds", int64(c.AuditRetention()))
	if keys := c.GetAuditKeys(); len(keys) > 0 {
		f.add("audit_key", keys[len(keys)-1].GetVerifier())
	}
	f.number("audit_epoch", c.GetAuditEpoch())
	f.flag("held", isHeld(c))
	if c.GetApplyVersion() >= warden.DockerTLSVersion {
		f.digest("api_ca", c.GetApiCaCert())
	}
	if c.GetApplyVersion() >= warden.BackupVersion {
		f.add("backup_recipients", c.BackupKeyIDs()...)
	}
	if c.GetApplyVersion() >= warden.IdentityVersion {
		f.add("trust_domain", c.GetTrustDomain())
		f.seconds("identity_ttl_seconds", c.GetIdentityTtlNs())
		f.workloadCA(c.GetWorkloadCa())
	}
	if c.GetApplyVersion() >= warden.AudiencesVersion {
		f.add("identity_issuer", c.GetIdentityIssuer())
		f.add("token_keys", texts(c.GetWorkloadCa().TokenKeys(), digestText)...)
	}
	if c.GetApplyVersion() >= warden.SilenceVersion {
		f.seconds("heartbeat_seconds", c.GetHeartbeatNs())
	}
}

func (f *facts) workloadCA(w *api.WorkloadCA) {
	if w == nil {
		return
	}
	f.digest("workload_ca", w.GetCert())
	if next := w.GetNextCert(); len(next) > 0 {
		f.digest("next_workload_ca", next)
	}
	f.add("retired_workload_cas", texts(w.GetOldCerts(), digestText)...)
	f.add("rotation_reason", w.GetRotation().GetReason())
	f.seconds("rotation_overlap_seconds", w.GetRotation().GetOverlapNs())
	f.flag("rotation_compromised", w.GetRotation().GetCompromised())
}

// issued describes the certificates for outside hosts that next has and old lacks.
func (f *facts) issued(old, next *api.WorkloadCA) {
	known := map[string]bool{}
	for _, e := range old.GetExternals() {
		known[string(e.GetSerial())] = true
	}
	var names, dns, serials, ends, keys []string
	for _, e := range next.GetExternals() {
		if !known[string(e.GetSerial())] {
			names, dns, ends = append(names, e.GetName()), append(dns, e.GetDnsNames()...), append(ends, timeText(e.GetNotAfterNs()))
			serials, keys = append(serials, hex.EncodeToString(e.GetSerial())), append(keys, hex.EncodeToString(e.GetKeyHash()))
		}
	}
	f.add("issued_name", names...)
	f.add("issued_dns_names", dns...)
	f.add("issued_serial", serials...)
	f.add("issued_expires", ends...)
	f.add("issued_key_hash", keys...)
}

func (f *facts) zone(z *api.Zone, version uint32) {
	p := z.GetTaskPolicy()
	f.flag("host_network_forbidden", z.GetHostNetworkForbidden())
	f.add("host_ports", texts(z.GetHostPorts(), func(p *api.HostPort) string { return portText(p.GetPort(), p.GetProtocol()) })...)
	if p.GetConfinement() != 0 {
		f.add("confinement", p.GetConfinement().Word())
	}
	f.add("capability_add", p.GetCapabilityAdd()...)
	f.add("capability_drop", p.GetCapabilityDrop()...)
	f.add("images", p.GetImages()...)
	f.add("bind_mounts", p.GetBindMounts()...)
	f.flag("setuid_allowed", p.GetSetuidAllowed())
	f.flag("secret_env_forbidden", p.At(version).GetSecretEnvForbidden())
	f.flag("exec_forbidden", p.GetExecForbidden())
	f.flag("read_api", p.At(version).GetReadApi())
	if version >= warden.IdentityVersion {
		f.add("identity_dns", p.GetIdentityDns()...)
	}
	if version >= warden.AudiencesVersion {
		f.add("audiences", p.GetAudiences()...)
	}
	f.seconds("offline_limit_seconds", z.GetOfflineLimitNs())
	f.flag("wait_for_lost_volumes", version >= warden.LostVolumesVersion && z.GetWaitForLostVolumes())
}

func (f *facts) service(s *api.Service) {
	task := s.GetSpec().GetTask()
	f.add("zone", task.GetZone())
	f.add("image", task.GetImage())
	if mode := s.GetSpec().GetMode(); mode != api.ServiceMode_SERVICE_MODE_GLOBAL && mode != api.ServiceMode_SERVICE_MODE_GLOBAL_JOB {
		f.add("replicas", strconv.FormatUint(s.GetSpec().GetReplicas(), 10))
	}
	f.add("secrets", texts(task.GetSecrets(), referenceText)...)
	f.add("configs", texts(task.GetConfigs(), referenceText)...)
	f.add("networks", texts(task.GetNetwork().GetNetworks(), (*api.NetworkAttachment).GetNetworkName)...)
	f.flag("host_network", task.GetNetwork().GetMode() == api.NetworkMode_NETWORK_MODE_HOST)
	f.add("ports", texts(s.GetPorts(), func(p *api.PortConfig) string { return portText(p.GetPublished(), p.GetProtocol()) })...)
	f.add("capability_add", task.GetContainer().GetCapabilityAdd()...)
	var binds []string
	for _, m := range task.GetMounts() {
		if m.GetType() == api.MountType_MOUNT_TYPE_BIND {
			binds = append(binds, m.GetSource())
		}
	}
	f.add("bind_mounts", binds...)
	if status := s.GetUpdateStatus(); status != nil {
		f.add("update_state", status.GetState().Word())
	}
}

func (f *facts) rounds(s *api.Service) {
	at, m := s.GetSpec().GetSchedule(), s.GetSpec().GetTask().GetMakes()
	f.add("makes", m.GetSecrets()...)
	f.add("seed", m.GetSeed())
	f.seconds("every_seconds", at.GetEveryNs())
	f.add("schedule", at.GetCron())
	f.add("time_zone", at.GetTimeZone())
	if r := s.GetRounds(); !r.Settled() {
		f.add("round_cause", r.GetCause().Word())
	}
}

func texts[T any](list []T, text func(T) string) []string {
	var all []string
	for _, v := range list {
		all = append(all, text(v))
	}
	return all
}

func portText(port uint32, p api.Protocol) string {
	return strconv.FormatUint(uint64(port), 10) + "/" + p.Word()
}

// referenceText returns the name of a secret or config, with the version if that is pinned.
func referenceText(r *api.SecretReference) string {
	if r.GetVersion() == 0 {
		return r.GetSecretName()
	}
	return r.GetSecretName() + "@" + strconv.FormatUint(r.GetVersion(), 10)
}
