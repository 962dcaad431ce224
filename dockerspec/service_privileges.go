package dockerspec

import (
	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// privileges reads NoNewPrivileges. The other fields may only have their default values.
func (p *serviceParser) privileges(v *swarm.Privileges) {
	// `docker stack deploy` never sends the field, so its user may not know of the loss.
	if p.current.GetContainer().GetNoNewPrivileges() && (v == nil || !v.NoNewPrivileges) {
		p.warn(privilegesPath+".NoNewPrivileges", "the service loses this setting, so set-uid programs gain privileges if the zone allows them",
			"to set it again, run `wardenctl service update --no-new-privileges "+warden.Clip(p.spec.Name)+"`")
	}
	if v == nil {
		return
	}
	p.store(privilegesPath, blank)
	if c := v.CredentialSpec; c != nil && *c != (swarm.CredentialSpec{}) {
		p.refuse(privilegesPath+".CredentialSpec", WhyNoCredentialSpec, "pass credentials as secrets")
	}
	if c := v.SELinuxContext; c != nil && *c != (swarm.SELinuxContext{}) {
		p.refuse(privilegesPath+".SELinuxContext", "Warden does not confine tasks with SELinux, so a service cannot choose their labels", "leave it out")
	}
	if s := v.Seccomp; s != nil {
		const hint = "leave it out; the filter allows the system calls of each capability that the service adds"
		switch {
		case len(s.Profile) > 0:
			p.refuse(privilegesPath+".Seccomp.Profile", "every task has Warden's filter of system calls, and a service cannot bring its own", hint)
		case s.Mode != "" && s.Mode != swarm.SeccompModeDefault:
			p.refuse(privilegesPath+".Seccomp.Mode", "every task has Warden's filter of system calls, so the mode cannot be "+quote(s.Mode), hint)
		default:
			p.store(privilegesPath+".Seccomp.Mode", string(s.Mode))
		}
	}
	if a := v.AppArmor; a != nil {
		if a.Mode != "" && a.Mode != swarm.AppArmorModeDefault {
			p.refuse(privilegesPath+".AppArmor.Mode", "a service cannot change how its node uses AppArmor, so the mode cannot be "+quote(a.Mode), "leave it out")
		} else {
			p.store(privilegesPath+".AppArmor.Mode", string(a.Mode))
		}
	}
	p.task.Container.NoNewPrivileges = v.NoNewPrivileges
}

func (f serviceFormat) privileges(k *api.Container) *swarm.Privileges {
	if !f.has(privilegesPath) && !k.GetNoNewPrivileges() {
		return nil
	}
	v := &swarm.Privileges{NoNewPrivileges: k.GetNoNewPrivileges()}
	if f.has(privilegesPath + ".Seccomp.Mode") {
		v.Seccomp = &swarm.SeccompOpts{Mode: swarm.SeccompModeDefault}
	}
	if f.has(privilegesPath + ".AppArmor.Mode") {
		v.AppArmor = &swarm.AppArmorOpts{Mode: swarm.AppArmorModeDefault}
	}
	return v
}

// capabilityName returns the name of a capability as Docker's clients write it.
func capabilityName(text string) string {
	if name := taskspec.CapabilityName(text); name != "ALL" {
		return "CAP_" + name
	}
	return "ALL"
}

func (p *serviceParser) capabilities(s spelling, names []string) []string {
	if !p.fits(s.path, len(names), listMax) {
		return nil
	}
	return unique(names, func(name string) string { return taskspec.CapabilityName(p.respell(s, name)) })
}

func (f serviceFormat) capabilities(s spelling, names []string) (all []string) {
	for _, name := range names {
		all = append(all, f.spell(s, capabilityName(name)))
	}
	return all
}
