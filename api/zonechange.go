package api

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/taskspec"
)

// Normalized returns the policy as a new zone stores it. Errors: those of Changed.
func (p *TaskPolicy) Normalized() (*TaskPolicy, error) {
	next, err := new(TaskPolicy).Changed(&UpdateZoneRequest{SecretEnvForbidden: new(p.GetSecretEnvForbidden()),
		LogDestinationsAdd: p.GetLogDestinations(), LogForward: new(p.GetLogForward()),
		EgressListed: new(p.GetEgressListed()), EgressAdd: p.GetEgressAllowed(), Ipv6Allowed: new(p.GetIpv6Allowed()),
		Confinement: p.GetConfinement(), CapabilityAdd: p.GetCapabilityAdd(), CapabilityDrop: p.GetCapabilityDrop(), ImagesAdd: p.GetImages(), BindMountsAdd: p.GetBindMounts(),
		ExecForbidden: new(p.GetExecForbidden()), SetuidAllowed: new(p.GetSetuidAllowed()), ReadApi: new(p.GetReadApi()), IdentityDnsAdd: p.GetIdentityDns(),
		AudiencesAdd: p.GetAudiences(), ShareServersAdd: p.GetShareServers(),
		HostSysAllowed: new(p.GetHostSysAllowed()), PropagationAllowed: new(p.GetPropagationAllowed())})
	if err != nil || len(p.GetProtectedServices()) == 0 {
		return next, err
	}
	// Add the services directly, because Changed would check the whole list again after each one.
	next = cmp.Or(next, &TaskPolicy{})
	for _, s := range p.ProtectedServices {
		if err := next.protect(s, nil); err != nil {
			return nil, err
		}
		if len(next.ProtectedServices) > warden.ProtectedServicesMax {
			break
		}
	}
	if err := next.CheckProtected(); err != nil {
		return nil, err
	}
	return next, nil
}

// Changed returns a zone's task policy after applying r, or nil if the result is the default
// policy. Errors: CodeInvalid, CodeTooLarge.
func (p *TaskPolicy) Changed(r *UpdateZoneRequest) (*TaskPolicy, error) {
	next := &TaskPolicy{}
	if p != nil {
		next = Clone(p)
	}
	switch r.GetConfinement() {
	case Confinement_CONFINEMENT_UNSPECIFIED:
	case Confinement_CONFINEMENT_ORDINARY:
		next.Confinement = Confinement_CONFINEMENT_UNSPECIFIED
	case Confinement_CONFINEMENT_STRICT:
		next.Confinement = r.GetConfinement()
	default:
		return nil, warden.Errorf(warden.CodeInvalid, "", "the confinement is neither strict nor ordinary")
	}
	next.CapabilityAdd, next.CapabilityDrop = taskspec.ChangeCapabilities(next.CapabilityAdd, next.CapabilityDrop, r.GetCapabilityAdd(), r.GetCapabilityDrop())
	if r.SetuidAllowed != nil {
		next.SetuidAllowed = r.GetSetuidAllowed()
	}
	if r.HostSysAllowed != nil {
		next.HostSysAllowed = *r.HostSysAllowed
	}
	if r.PropagationAllowed != nil {
		next.PropagationAllowed = *r.PropagationAllowed
	}
	if r.Ipv6Allowed != nil {
		next.Ipv6Allowed = *r.Ipv6Allowed
	}
	if r.SecretEnvForbidden != nil {
		next.SecretEnvForbidden = *r.SecretEnvForbidden
	}
	var err error
	if next.Images, err = changeImages(next.Images, r.GetImagesRemove(), r.GetImagesAdd()); err != nil {
		return nil, err
	}
	next.BindMounts = slices.DeleteFunc(next.BindMounts, func(have string) bool { return slices.Contains(r.GetBindMountsRemove(), have) })
	next.BindMounts = append(next.BindMounts, r.GetBindMountsAdd()...)
	slices.Sort(next.BindMounts)
	next.BindMounts = slices.Compact(next.BindMounts)
	if err := cmp.Or(next.changeLogs(r), next.changeEgress(r)); err != nil {
		return nil, err
	}
	next.ShareServers = taskspec.ChangeShareServers(next.ShareServers, r.GetShareServersRemove(), r.GetShareServersAdd())
	if r.ReadApi != nil {
		next.ReadApi = *r.ReadApi
	}
	if r.ExecForbidden != nil {
		next.ExecForbidden = *r.ExecForbidden
	}
	next.IdentityDns = taskspec.ChangeDNSNames(next.IdentityDns, r.GetIdentityDnsRemove(), r.GetIdentityDnsAdd())
	if err := taskspec.CheckIdentityPatterns(next.IdentityDns); err != nil {
		return nil, err
	}
	next.Audiences = taskspec.ChangeAudiences(next.Audiences, r.GetAudiencesRemove(), r.GetAudiencesAdd())
	if err := taskspec.CheckZoneAudiences(next.Audiences); err != nil {
		return nil, err
	}
	if err := cmp.Or(next.Values().Valid(), next.changeProtected(r)); err != nil {
		return nil, err
	}
	if proto.Size(next) == 0 {
		return nil, nil
	}
	return next, nil
}

// changeImages returns a zone's image patterns after a change. An empty list allows any image, so
// the caller must ask for that explicitly.
func changeImages(now, remove, add []string) ([]string, error) {
	next := slices.Clone(now)
	for _, text := range remove {
		pattern, err := taskspec.ImagePattern(text)
		if err != nil {
			return nil, err
		}
		next = slices.DeleteFunc(next, func(have string) bool { return have == pattern })
	}
	for _, text := range add {
		pattern, err := taskspec.ImagePattern(text)
		if err != nil {
			return nil, err
		}
		next = append(next, pattern)
	}
	switch {
	case slices.Contains(next, taskspec.AnyImage):
		return nil, nil
	case len(next) == 0 && len(now) > 0:
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "this would remove the last image that the zone allows"),
			"allow another one in the same command with --image-add, or let the zone run any image: --image-add '*'")
	}
	slices.Sort(next)
	return slices.Compact(next), nil
}

// ChangeHostPorts returns the ports after the removals and then the additions, sorted, each once.
func ChangeHostPorts(now, remove, add []*HostPort) []*HostPort {
	kept := slices.DeleteFunc(slices.Clone(now), func(p *HostPort) bool { return p.In(remove) })
	order := func(a, b *HostPort) int {
		return cmp.Or(cmp.Compare(a.GetPort(), b.GetPort()), cmp.Compare(a.GetProtocol(), b.GetProtocol()))
	}
	all := slices.SortedStableFunc(slices.Values(append(kept, add...)), order)
	return slices.CompactFunc(all, func(a, b *HostPort) bool { return order(a, b) == 0 })
}
