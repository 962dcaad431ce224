package zones

import (
	"slices"
	"strconv"

	"warden"
	"warden/api"
	"warden/control/internal/report"
	"warden/internal/keys/nameclash"
	"warden/store"
	"warden/taskspec"
)

// socketChange judges how a change of a zone from now to next affects the services that mount the
// engine's socket. It returns CodeInUse if a service would go from the read-only API straight to
// the engine's socket, because its next task would silently be root on its node.
func socketChange(v *store.View, op string, now, next *api.Zone) (warnings []string, err error) {
	was, is := now.GetTaskPolicy(), next.GetTaskPolicy()
	var raised, toEngine, toAPI, cut, keep []string
	for _, sv := range v.Services() {
		was, is := was.For(sv.GetSpec().GetName()), is.For(sv.GetSpec().GetName())
		for _, t := range specsInUse(v, sv) {
			switch name := sv.GetSpec().GetName(); {
			case t.GetZone() != next.GetName():
			case is.GivesEngine(t) && !was.GivesEngine(t) && was.GivesReadAPI(t):
				raised = append(raised, name)
			case is.GivesEngine(t) && !was.GivesEngine(t):
				toEngine = append(toEngine, name)
			case is.GivesReadAPI(t) && !was.GivesReadAPI(t):
				toAPI = append(toAPI, name)
			case was.GivesReadAPI(t) && !is.GivesReadAPI(t):
				cut = append(cut, name)
			case is.GivesEngine(t) && is.GetReadApi() && !was.GetReadApi():
				keep = append(keep, name)
			}
		}
	}
	if len(raised) > 0 {
		slices.Sort(raised)
		return nil, warden.Hint(warden.Errorf(warden.CodeInUse, op,
			"these services have the read-only API, and would get the Docker Engine's own socket, which gives root on the node: %s",
			report.Some(slices.Compact(raised))),
			"allow the engine's socket in another zone. If these services are meant to have root, "+
				"first run `wardenctl zone update --docker-api off "+next.GetName()+"`")
	}
	warn := func(text string, names []string) {
		slices.Sort(names)
		warnings = append(warnings, report.Line(text+": ", slices.Compact(names), "")...)
	}
	warn("new tasks of these services get the Docker Engine's own socket, which gives root on the node", toEngine)
	warn("new tasks of these services get the read-only API. Running tasks keep the socket that they were started with, "+
		"until `wardenctl service update --force` replaces them", toAPI)
	warn("the read-only API stops answering the running tasks of these services", cut)
	warn("the zone allows the Docker Engine's own socket as a bind mount. "+
		"Until --bind-mount-rm removes that path, these services keep the Docker Engine's own socket", keep)
	return warnings, nil
}

// specsInUse returns the specs of a service's tasks that have not ended, and those with which the
// service may start tasks without an operator's order. Until an update has completed, the previous
// spec is one of them.
func specsInUse(v *store.View, s *api.Service) []*api.TaskSpec {
	specs := []*api.TaskSpec{s.GetSpec().GetTask()}
	if state := s.GetUpdateStatus().GetState(); s.Fallback() != nil && (state.Ongoing() || state.Paused()) {
		specs = append(specs, s.Fallback().GetSpec().GetTask())
	}
	for _, t := range v.TasksByService(s.GetId()) {
		if !t.GetStatus().GetState().Ended() {
			specs = append(specs, t.GetSpec())
		}
	}
	return specs
}

// identityDNSWarnings says what the removal of DNS names from a zone does to running tasks, and
// which removals have no effect.
func identityDNSWarnings(v *store.View, now, next *api.Zone, removed []string) (warnings []string) {
	if len(removed) == 0 {
		return nil
	}
	was, is := now.GetTaskPolicy().Values(), next.GetTaskPolicy().Values()
	for _, name := range taskspec.ChangeDNSNames(nil, nil, removed) {
		if is.AllowsIdentityDNS(name) && !slices.Contains(is.IdentityDNS, name) {
			warnings = append(warnings, "an entry with a * still allows the DNS name "+name)
		} else if !slices.Contains(was.IdentityDNS, name) {
			warnings = append(warnings, "the zone does not list the DNS name "+warden.Clip(name))
		}
	}
	lost := func(name string) bool { return was.AllowsIdentityDNS(name) && !is.AllowsIdentityDNS(name) }
	loses := func(t *api.TaskSpec) bool {
		return t.GetZone() == next.GetName() && slices.ContainsFunc(t.GetIdentity().GetDnsNames(), lost)
	}
	names := servicesWhere(v, func(sv *api.Service) bool { return slices.ContainsFunc(specsInUse(v, sv), loses) })
	return append(warnings, report.Line("the certificates of these services lose a DNS name at their next renewal: ", names, "")...)
}

// sharedNames warns of the DNS names that a zone gains, and that others can get certified too. now
// is nil for a new zone.
func sharedNames(v *store.View, now, next *api.Zone) []string {
	return nameclash.OfChange(v.Zones(), now, next, v.Cluster().GetCompanyCa().Newest().GetLimits())
}

// audienceWarnings says what the removal of audiences from a zone does to running tasks, and which
// removals have no effect.
func audienceWarnings(v *store.View, now, next *api.Zone, removed []string) (warnings []string) {
	if len(removed) == 0 {
		return nil
	}
	was, is := now.GetTaskPolicy().GetAudiences(), next.GetTaskPolicy().GetAudiences()
	for _, audience := range removed {
		if !slices.Contains(was, audience) {
			warnings = append(warnings, "the zone does not list the audience "+strconv.Quote(warden.Clip(audience)))
		}
	}
	lost := func(audience string) bool { return slices.Contains(was, audience) && !slices.Contains(is, audience) }
	loses := func(t *api.TaskSpec) bool {
		return t.GetZone() == next.GetName() && slices.ContainsFunc(t.GetIdentity().GetAudiences(), lost)
	}
	names := servicesWhere(v, func(sv *api.Service) bool { return slices.ContainsFunc(specsInUse(v, sv), loses) })
	return append(warnings, report.Line("issued tokens stay valid until they expire. These services use an audience that the zone no longer allows: ", names, "")...)
}

// deployWarnings says what a zone gives up when it begins to allow deployers on managers, or gives
// them another way to the host. now is nil for a new zone.
func deployWarnings(now, next *api.Zone) (warnings []string) {
	if !next.DeployOnManagers {
		return nil
	}
	var had []string
	if now.GetDeployOnManagers() {
		had = WaysToHost(now)
	} else {
		warnings = []string{"the deployers of zone " + next.Name + " may run tasks on its managers. " +
			"A task that escapes on a manager gets every key of the cluster"}
	}
	added := slices.DeleteFunc(WaysToHost(next), func(way string) bool { return slices.Contains(had, way) })
	return append(warnings, report.Line("a deployer may need no escape to take over a manager, because the zone allows ", added, "")...)
}

// servicesWhere returns the sorted names of the services that meet the condition.
func servicesWhere(v *store.View, meets func(*api.Service) bool) (names []string) {
	for _, sv := range v.Services() {
		if meets(sv) {
			names = append(names, sv.GetSpec().GetName())
		}
	}
	slices.Sort(names)
	return names
}

// unenforced warns of the zone's nodes that wait for an upgrade.
func unenforced(v *store.View, z *api.Zone) []string {
	nodes := slices.DeleteFunc(slices.Clone(v.Nodes()), func(n *api.Node) bool { return n.Zone != z.Name })
	return report.Line("these nodes may not enforce the zone's rules until they are upgraded: ", api.AwaitingUpgrade(nodes), "")
}

// setuidWarnings returns the warnings for a change of a zone's rule for set-uid programs. They name
// the services whose running tasks keep the old rule.
func setuidWarnings(v *store.View, now, next *api.Zone) (warnings []string) {
	allowed := next.GetTaskPolicy().GetSetuidAllowed()
	if allowed == now.GetTaskPolicy().GetSetuidAllowed() {
		return nil
	}
	services := servicesWhere(v, func(sv *api.Service) bool {
		t := sv.GetSpec().GetTask()
		return t.GetZone() == next.GetName() &&
			t.GetContainer().GetConfinement() == api.Confinement_CONFINEMENT_ORDINARY && !t.GetContainer().GetNoNewPrivileges()
	})
	warnings = report.Line("running tasks keep the former rule for set-uid programs until `wardenctl service update --force` replaces them: ",
		services, "")
	if allowed && next.GetTaskPolicy().Values().Strict {
		warnings = append(warnings, "the zone allows only strict confinement, with which set-uid programs never work")
	}
	return warnings
}

// WaysToHost lists the rules that give every service of the zone access to its host. Each bind
// mount counts, because a task can write there as root, and only the admin knows what the host does
// with those files. The allowances of protected services do not count, because only admins use
// them.
func WaysToHost(z *api.Zone) (ways []string) {
	p := z.GetTaskPolicy()
	if !api.ForbidsHostNetwork(z) {
		ways = append(ways, "the host's network")
	}
	for _, path := range p.GetBindMounts() {
		ways = append(ways, "a mount of "+path)
	}
	for _, c := range p.GetCapabilityAdd() {
		// A strict zone lists even the standard capabilities.
		if !slices.Contains(taskspec.Policy{}.Capabilities(), c) {
			ways = append(ways, "the capability "+c)
		}
	}
	for _, port := range z.HostPorts {
		ways = append(ways, "the host's port "+port.Text())
	}
	if p.GetSetuidAllowed() {
		ways = append(ways, "set-uid programs")
	}
	if p.GetHostSysAllowed() {
		ways = append(ways, "the host's /sys")
	}
	return ways
}
