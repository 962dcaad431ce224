package api

import (
	"cmp"
	"slices"

	"warden"
	"warden/taskspec"
)

// Values converts the policy to the type that package taskspec uses.
func (p *TaskPolicy) Values() taskspec.Policy {
	return taskspec.Policy{NoSecretEnv: p.GetSecretEnvForbidden(),
		Strict: p.GetConfinement() == Confinement_CONFINEMENT_STRICT, CapabilityAdd: p.GetCapabilityAdd(), CapabilityDrop: p.GetCapabilityDrop(), Images: p.GetImages(), BindMounts: p.GetBindMounts(),
		Setuid: p.GetSetuidAllowed(), ReadAPI: p.GetReadApi(), IdentityDNS: p.GetIdentityDns(), Audiences: p.GetAudiences(),
		ShareServers: p.GetShareServers(), HostSys: p.GetHostSysAllowed(), Propagation: p.GetPropagationAllowed()}
}

// At returns the policy as managers and nodes of an apply version understand it. Before
// warden.PrivilegesVersion, a zone allows SYS_CHROOT only if it adds this capability.
func (p *TaskPolicy) At(applyVersion uint32) *TaskPolicy {
	if applyVersion < warden.ReadAPIVersion && p.GetReadApi() {
		p = Clone(p)
		p.ReadApi = false
	}
	if applyVersion < warden.SecretEnvVersion && p.GetSecretEnvForbidden() {
		p = Clone(p)
		p.SecretEnvForbidden = false
	}
	if applyVersion < warden.NetworkSharesVersion && len(p.GetShareServers()) > 0 {
		p = Clone(p)
		p.ShareServers = nil
	}
	if applyVersion < warden.ProtectedVersion && len(p.GetProtectedServices()) > 0 {
		p = Clone(p)
		p.ProtectedServices = nil
	}
	if applyVersion < warden.EgressVersion && p.HasEgress() {
		p = Clone(p)
		p.EgressListed, p.EgressAllowed = false, nil
	}
	if applyVersion < warden.HostMountsVersion && p.AllowsHostMounts() {
		p = Clone(p)
		p.HostSysAllowed, p.PropagationAllowed = false, false
	}
	if applyVersion < warden.IPv6Version && p.GetIpv6Allowed() {
		p = Clone(p)
		p.Ipv6Allowed = false
	}
	added := p.GetCapabilityAdd()
	if applyVersion >= warden.PrivilegesVersion || slices.Contains(added, "SYS_CHROOT") || slices.Contains(added, "ALL") {
		return p
	}
	older := &TaskPolicy{}
	if p != nil {
		older = Clone(p)
	}
	older.CapabilityDrop = append(older.CapabilityDrop, "SYS_CHROOT")
	return older
}

// Check returns a CodeWrongZone error if the zone's policy does not allow spec. had is the
// service's current task spec, or nil for a new service.
func (p *TaskPolicy) Check(spec, had *TaskSpec) error {
	return cmp.Or(p.checkHostMounts(spec, had), checkPolicy(p.Values(), spec, had, spec.GetIdentity().GetDnsNames()),
		p.checkAudiences(spec, had), p.checkLogForward(spec, had), p.checkBridge(spec, had))
}

// CheckAt is like Check, with the rules and the hints of an apply version.
func (p *TaskPolicy) CheckAt(applyVersion uint32, spec, had *TaskSpec) error {
	values := p.At(applyVersion).Values()
	values.OffersReadAPI = applyVersion >= warden.ReadAPIVersion
	spec, had = spec.MountsAt(applyVersion), had.MountsAt(applyVersion)
	if applyVersion < warden.IdentityVersion {
		return checkPolicy(values, spec, had, nil)
	}
	// This check comes first, because its hint (--host-sys) allows less than --bind-mount-add /sys.
	if err := p.checkHostMounts(spec, had); err != nil && applyVersion >= warden.HostMountsVersion {
		return err
	}
	if err := checkPolicy(values, spec, had, spec.GetIdentity().GetDnsNames()); err != nil || applyVersion < warden.AudiencesVersion {
		return err
	}
	var tooNew error
	if applyVersion < warden.NewOptionsVersion && taskspec.UsesLineFeeds(spec.GetLogForward().GetDestination()) {
		tooNew = warden.Errorf(warden.CodeInvalid, "", "older managers do not support %s", LineFeedsOption)
	}
	return cmp.Or(p.checkAudiences(spec, had), tooNew, p.checkLogForward(spec, had), p.checkBridge(spec, had))
}

// AllowsHostMounts reports whether the policy has a setting of warden.HostMountsVersion.
func (p *TaskPolicy) AllowsHostMounts() bool {
	return p.GetHostSysAllowed() || p.GetPropagationAllowed()
}

func (p *TaskPolicy) checkHostMounts(spec, had *TaskSpec) error {
	if had.GetZone() != spec.GetZone() {
		had = nil
	}
	return p.Values().CheckHostMounts(spec.GetZone(), spec.mounts(), had.mounts())
}

func (p *TaskPolicy) checkAudiences(spec, had *TaskSpec) error {
	if had.GetZone() != spec.GetZone() {
		had = nil
	}
	allowed := taskspec.Policy{Audiences: p.GetAudiences()}
	return allowed.CheckAudiences(spec.GetZone(), spec.GetIdentity().GetAudiences(), had.GetIdentity().GetAudiences())
}

func checkPolicy(p taskspec.Policy, spec, had *TaskSpec, dnsNames []string) error {
	if err := checkSecretEnv(p, spec, had); err != nil {
		return err
	}
	zone, now := spec.GetZone(), spec.program()
	if had == nil || had.GetZone() != zone {
		return cmp.Or(p.Check(zone, now, nil), p.CheckDNSNames(zone, dnsNames, nil))
	}
	return cmp.Or(p.Check(zone, now, new(had.program())), p.CheckDNSNames(zone, dnsNames, had.GetIdentity().GetDnsNames()))
}

func checkSecretEnv(p taskspec.Policy, spec, had *TaskSpec) error {
	if !p.NoSecretEnv {
		return nil
	}
	if had.GetZone() != spec.GetZone() {
		had = nil
	}
	return p.CheckSecretEnv(spec.GetZone(), filesOf(spec.GetSecrets()), filesOf(had.GetSecrets()))
}

// GivesReadAPI reports whether a task with this spec gets the read-only API of its zone.
func (p *TaskPolicy) GivesReadAPI(spec *TaskSpec) bool {
	return p.GetReadApi() && slices.ContainsFunc(spec.mounts(), p.Values().GivesReadAPI)
}

// GivesEngine reports whether a task with this spec gets the Docker Engine's own socket.
func (p *TaskPolicy) GivesEngine(spec *TaskSpec) bool {
	return slices.ContainsFunc(spec.mounts(), p.Values().GivesEngine)
}

// program returns the parts of the spec that a TaskPolicy checks.
func (s *TaskSpec) program() taskspec.Program {
	return taskspec.Program{Image: s.GetImage(), Container: s.container(), Mounts: s.mounts()}
}
