package describe

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"time"

	"warden"
	"warden/api"
	"warden/internal/state/quota"
)

// This package and audit_fields.go in package state are the closed list of what an audit record
// says about an object.

// Facts is a list of fields under construction. All methods but put leave out empty values.
type Facts struct {
	List    []*api.AuditField
	scratch *Scratch
}

func (f *Facts) put(name string, values []string) {
	field := f.scratch.fields.one()
	field.Name, field.Values = name, values
	f.List = append(f.List, field)
}

// Add adds a field with the values.
func (f *Facts) Add(name string, values ...string) {
	isEmpty := len(values) == 0 || (len(values) == 1 && values[0] == "")
	if !isEmpty {
		// With a copy, the caller's list can stay on the stack.
		f.put(name, append(f.scratch.texts.take(len(values))[:0], values...))
	}
}

func (f Facts) find(name string) []string {
	for _, field := range f.List {
		if field.Name == name {
			return field.Values
		}
	}
	return nil
}

// Number adds a number.
func (f *Facts) Number(name string, n uint64) {
	if n != 0 {
		f.Add(name, strconv.FormatUint(n, 10))
	}
}

// Flag adds "true".
func (f *Facts) Flag(name string, set bool) {
	if set {
		f.Add(name, "true")
	}
}

// Seconds adds a duration in nanoseconds as whole seconds.
func (f *Facts) Seconds(name string, ns int64) {
	if ns != 0 {
		f.Add(name, strconv.FormatInt(ns/1e9, 10))
	}
}

// digest adds the SHA-256 sum of a certificate.
func (f *Facts) digest(name string, der []byte) { f.Add(name, digestText(der)) }

func digestText(der []byte) string {
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:])
}

// TimeText formats a time in Unix nanoseconds.
func TimeText(ns int64) string { return time.Unix(0, ns).UTC().Format(time.RFC3339) }

// AddOldValues adds a field "old_NAME" for each field whose values differ from those in old. Such a
// field has no values if old lacks the field.
func (f *Facts) AddOldValues(old Facts) {
	next := *f
	for _, field := range next.List {
		if was := old.find(field.Name); !slices.Equal(was, field.Values) {
			f.put("old_"+field.Name, was)
		}
	}
	for _, field := range old.List {
		if next.find(field.Name) == nil {
			f.put("old_"+field.Name, field.Values)
		}
	}
}

// Cluster adds the fields of the cluster. held says whether it waits for the resume after a
// restore.
func (f *Facts) Cluster(c *api.Cluster, held bool) {
	f.Number("apply_version", uint64(c.GetApplyVersion()))
	f.digest("root", c.GetRootCert())
	f.digest("issuing_ca", c.GetIssuingCert())
	f.Seconds("cert_expiry_seconds", c.GetLeafTtlNs())
	f.Flag("autolock", c.GetAutolock())
	f.Add("unlock_key_id", c.GetUnlockKeyId())
	if split := c.GetUnlockShares(); split != nil && c.GetApplyVersion() >= warden.SharesVersion {
		f.Number("unlock_shares", uint64(len(split.GetDigests())))
		f.Number("unlock_threshold", uint64(split.GetThreshold()))
	}
	if c.GetApplyVersion() >= warden.AutoUnlockVersion {
		f.Flag("auto_unlock", c.GetAutoUnlock())
	}
	if c.GetApplyVersion() >= warden.SharesRequiredVersion {
		f.Flag("shares_required", c.GetSharesRequired())
	}
	if c.GetApplyVersion() >= warden.QuotasVersion {
		f.Add("default_quotas", quota.Entries(c.GetDefaultQuotas())...)
	}
	f.Number("keyset_generation", c.GetKeysetGeneration())
	f.Number("dek_generation", c.GetDekGeneration())
	f.Add("address_pools", c.GetAddressPools()...)
	f.Number("data_path_port", uint64(c.GetDataPathPort()))
	if c.GetPlacementStrategy() != 0 {
		f.Add("placement_strategy", c.GetPlacementStrategy().Word())
	}
	f.Seconds("audit_retention_seconds", int64(c.AuditRetention()))
	if keys := c.GetAuditKeys(); len(keys) > 0 {
		f.Add("audit_key", keys[len(keys)-1].GetVerifier())
	}
	f.Number("audit_epoch", c.GetAuditEpoch())
	f.Flag("held", held)
	if c.GetApplyVersion() >= warden.DockerTLSVersion {
		f.digest("api_ca", c.GetApiCaCert())
	}
	if c.GetApplyVersion() >= warden.BackupVersion {
		f.Add("backup_recipients", c.BackupKeyIDs()...)
	}
	if c.GetApplyVersion() >= warden.IdentityVersion {
		f.Add("trust_domain", c.GetTrustDomain())
		f.Seconds("identity_ttl_seconds", c.GetIdentityTtlNs())
		f.workloadCA(c.GetWorkloadCa())
	}
	if c.GetApplyVersion() >= warden.OIDCVersion {
		f.Add("oidc_issuers", Texts(c.GetOidcIssuers(), func(i *api.OIDCIssuer) string { return issuerText(i, c.GetApplyVersion()) })...)
	}
	if c.GetApplyVersion() >= warden.AudiencesVersion {
		f.Add("identity_issuer", c.GetIdentityIssuer())
		f.Add("token_keys", Texts(c.GetWorkloadCa().TokenKeys(), digestText)...)
	}
	if c.GetApplyVersion() >= warden.SilenceVersion {
		f.Seconds("heartbeat_seconds", c.GetHeartbeatNs())
	}
}

func (f *Facts) workloadCA(w *api.WorkloadCA) {
	if w == nil {
		return
	}
	f.digest("workload_ca", w.GetCert())
	if next := w.GetNextCert(); len(next) > 0 {
		f.digest("next_workload_ca", next)
	}
	f.Add("retired_workload_cas", Texts(w.GetOldCerts(), digestText)...)
	f.Add("rotation_reason", w.GetRotation().GetReason())
	f.Seconds("rotation_overlap_seconds", w.GetRotation().GetOverlapNs())
	f.Flag("rotation_compromised", w.GetRotation().GetCompromised())
}

// Issued describes the certificates for outside hosts that next has and old lacks.
func (f *Facts) Issued(old, next *api.WorkloadCA) {
	known := map[string]bool{}
	for _, e := range old.GetExternals() {
		known[string(e.GetSerial())] = true
	}
	var names, dns, serials, ends, keys []string
	for _, e := range next.GetExternals() {
		if !known[string(e.GetSerial())] {
			names, dns, ends = append(names, e.GetName()), append(dns, e.GetDnsNames()...), append(ends, TimeText(e.GetNotAfterNs()))
			serials, keys = append(serials, hex.EncodeToString(e.GetSerial())), append(keys, hex.EncodeToString(e.GetKeyHash()))
		}
	}
	f.Add("issued_name", names...)
	f.Add("issued_dns_names", dns...)
	f.Add("issued_serial", serials...)
	f.Add("issued_expires", ends...)
	f.Add("issued_key_hash", keys...)
}

// Zone adds the fields that a zone has under the apply version.
func (f *Facts) Zone(z *api.Zone, version uint32) {
	p := z.GetTaskPolicy()
	f.Flag("host_network_forbidden", z.GetHostNetworkForbidden())
	f.Add("host_ports", Texts(z.GetHostPorts(), func(p *api.HostPort) string { return portText(p.GetPort(), p.GetProtocol()) })...)
	if p.GetConfinement() != 0 {
		f.Add("confinement", p.GetConfinement().Word())
	}
	f.Add("capability_add", p.GetCapabilityAdd()...)
	f.Add("capability_drop", p.GetCapabilityDrop()...)
	f.Add("images", p.GetImages()...)
	f.Add("bind_mounts", p.GetBindMounts()...)
	f.Add("share_servers", p.At(version).GetShareServers()...)
	f.Flag("egress_listed", p.At(version).GetEgressListed())
	f.Number("egress_entries", uint64(len(p.At(version).GetEgressAllowed())))
	f.Flag("ipv6_allowed", p.At(version).GetIpv6Allowed())
	f.Flag("setuid_allowed", p.GetSetuidAllowed())
	f.Flag("host_sys_allowed", p.At(version).GetHostSysAllowed())
	f.Flag("propagation_allowed", p.At(version).GetPropagationAllowed())
	f.Flag("secret_env_forbidden", p.At(version).GetSecretEnvForbidden())
	f.Flag("exec_forbidden", p.GetExecForbidden())
	f.Flag("read_api", p.At(version).GetReadApi())
	if version >= warden.IdentityVersion {
		f.Add("identity_dns", p.GetIdentityDns()...)
	}
	if version >= warden.AudiencesVersion {
		f.Add("audiences", p.GetAudiences()...)
	}
	if version >= warden.LogForwardVersion {
		f.Add("log_destinations", p.GetLogDestinations()...)
		f.Add("log_forward", p.GetLogForward())
	}
	if version >= warden.QuotasVersion {
		f.Add("quotas", quota.Entries(z.GetQuotas())...)
	}
	if version >= warden.OwnedVersion {
		f.setAside(z)
	}
	f.Seconds("offline_limit_seconds", z.GetOfflineLimitNs())
	f.Flag("wait_for_lost_volumes", version >= warden.LostVolumesVersion && z.GetWaitForLostVolumes())
	f.Flag("deploy_on_managers", version >= warden.DeployOnManagersVersion && z.GetDeployOnManagers())
}

// Service adds the fields that every service has.
func (f *Facts) Service(s *api.Service, version uint32) {
	task := s.GetSpec().GetTask()
	f.Add("zone", task.GetZone())
	f.Add("image", task.GetImage())
	if mode := s.GetSpec().GetMode(); mode != api.ServiceMode_SERVICE_MODE_GLOBAL && mode != api.ServiceMode_SERVICE_MODE_GLOBAL_JOB {
		f.Add("replicas", strconv.FormatUint(s.GetSpec().GetReplicas(), 10))
	}
	f.Add("secrets", Texts(task.GetSecrets(), referenceText)...)
	f.Add("configs", Texts(task.GetConfigs(), referenceText)...)
	f.Add("networks", Texts(task.GetNetwork().GetNetworks(), (*api.NetworkAttachment).GetNetworkName)...)
	f.Flag("host_network", task.GetNetwork().GetMode() == api.NetworkMode_NETWORK_MODE_HOST)
	f.Add("ports", Texts(s.GetPorts(), func(p *api.PortConfig) string { return portText(p.GetPublished(), p.GetProtocol()) })...)
	f.Add("capability_add", task.GetContainer().GetCapabilityAdd()...)
	binds, shares := task.MountsAt(version).MountedSources()
	f.Add("bind_mounts", binds...)
	f.Add("shares", shares...)
	if status := s.GetUpdateStatus(); status != nil {
		f.Add("update_state", status.GetState().Word())
	}
}

// Rounds adds the fields of a job with rounds.
func (f *Facts) Rounds(s *api.Service) {
	at, m := s.GetSpec().GetSchedule(), s.GetSpec().GetTask().GetMakes()
	f.Add("makes", m.GetSecrets()...)
	f.Add("seed", m.GetSeed())
	f.Seconds("every_seconds", at.GetEveryNs())
	f.Add("schedule", at.GetCron())
	f.Add("time_zone", at.GetTimeZone())
	if r := s.GetRounds(); !r.Settled() {
		f.Add("round_cause", r.GetCause().Word())
	}
}

// Texts returns the text of each element.
func Texts[T any](list []T, text func(T) string) []string {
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
