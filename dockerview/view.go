// Package dockerview shows Warden's objects in the shape of Docker's API, as "inspect" prints them.
// It is pure: it turns values into ordered JSON.
//
// A view shows only the fields that it names, so a new field of a record stays hidden until someone
// adds it. No view contains keys, sealed values or certificates.
//
// Names and nesting follow Docker wherever Docker has the field, but a view is for people: it shows
// durations as texts such as "10s", and it adds the settings that only Warden has. Package
// dockerspec makes the objects that Docker's clients read.
package dockerview

import (
	"time"

	"warden/api"
)

// portTexts returns the ports as users write them. The list is never nil.
func portTexts(ports []*api.HostPort) []string {
	texts := []string{}
	for _, p := range ports {
		texts = append(texts, p.Text())
	}
	return texts
}

// Zone shows a zone.
func Zone(z *api.Zone) Object {
	policy := z.GetTaskPolicy().Values()
	view := record(z.GetId(), z.GetMeta(), Member{"Name", z.GetName()}, Member{"HostNetwork", HostNetwork(z)}, Member{"HostPorts", portTexts(z.GetHostPorts())},
		Member{"Confinement", policy.Confinement()}, Member{"Capabilities", List(policy.Capabilities())}, Member{"Images", policy.AllowedImages()}, Member{"BindMounts", List(policy.BindMounts)},
		Member{"OfflineLimit", OfflineLimit(z)}, Member{"Exec", Exec(z)}, Member{"Setuid", Setuid(z)}, Member{"DockerAPI", DockerAPI(z)}, Member{"IdentityDNS", List(policy.IdentityDNS)})
	view = append(view, Member{"LostVolume", LostVolume(z)}, Member{"SecretEnv", SecretEnv(z)})
	view = append(view, Member{"HostSys", allows(policy.HostSys)}, Member{"MountPropagation", allows(policy.Propagation)})
	if len(policy.Audiences) > 0 {
		view = append(view, Member{"Audiences", List(policy.Audiences)})
	}
	view = append(view, Member{"Egress", egressMode(z)}, Member{"EgressAllowed", List(z.GetTaskPolicy().GetEgressAllowed())})
	view = append(view, Member{"IPv6", IPv6(z)})
	view = append(view, ifAny("ShareServers", policy.ShareServers)...)
	view = append(view, ifAny("LogDestinations", z.GetTaskPolicy().GetLogDestinations())...)
	if destination := z.GetTaskPolicy().GetLogForward(); destination != "" {
		view = append(view, Member{"LogForward", destination})
	}
	if z.GetDeployOnManagers() {
		view = append(view, Member{"DeployOnManagers", allows(true)})
	}
	view = append(view, setAside(z)...)
	view = append(view, ownQuotas(z)...)
	// The pin is left out, so that nobody gives a new node a pin that a manager has chosen.
	if g := z.GetGuard(); g != nil {
		view = append(view, Member{"Guard", Object{{"Entries", g.GetLength()}}})
	}
	return view
}

// DockerAPI says whether the zone's tasks can get the read-only API.
func DockerAPI(z *api.Zone) string {
	if z.GetTaskPolicy().GetReadApi() {
		return "read-only"
	}
	return "off"
}

// Setuid says whether set-uid programs work in the zone's tasks.
func Setuid(z *api.Zone) string { return allows(z.GetTaskPolicy().GetSetuidAllowed()) }

// IPv6 says whether the zone's tasks have IPv6 towards the outside.
func IPv6(z *api.Zone) string { return allows(z.GetTaskPolicy().GetIpv6Allowed()) }

func allows(isAllowed bool) string {
	if isAllowed {
		return "allow"
	}
	return "forbid"
}

// SecretEnv says whether the zone's tasks may get secrets as environment variables.
func SecretEnv(z *api.Zone) string {
	if z.GetTaskPolicy().GetSecretEnvForbidden() {
		return "forbid"
	}
	return "allow"
}

// egressMode says whether the zone's egress list is in force.
func egressMode(z *api.Zone) string {
	if z.GetTaskPolicy().GetEgressListed() {
		return "listed"
	}
	return "open"
}

// HostNetwork says whether tasks of the zone may share their node's network.
func HostNetwork(z *api.Zone) string {
	if api.ForbidsHostNetwork(z) {
		return "forbid"
	}
	return "allow"
}

// OfflineLimit returns how long the zone's tasks keep running without a manager, or "" if there is
// no limit.
func OfflineLimit(z *api.Zone) string { return length(z.GetOfflineLimitNs()) }

// record returns the members that all objects share, followed by rest.
func record(id string, meta *api.Meta, rest ...Member) Object {
	return append(Object{
		{"ID", id},
		{"Version", Object{{"Index", meta.GetIndex()}, {"Number", meta.GetVersion()}}},
		{"CreatedAt", Stamp(meta.GetCreatedNs())},
		{"UpdatedAt", Stamp(meta.GetUpdatedNs())},
	}, rest...)
}

// Stamp returns a time in nanoseconds since 1970 as inspect shows it, "" for 0.
func Stamp(ns int64) string {
	if ns == 0 {
		return ""
	}
	return time.Unix(0, ns).UTC().Format(time.RFC3339Nano)
}

// length formats a duration as inspect shows it. It returns "" for 0, which means the default.
func length(ns int64) string {
	if ns == 0 {
		return ""
	}
	return time.Duration(ns).String()
}

func labelsOf(labels map[string]string) map[string]string {
	if labels == nil {
		return map[string]string{}
	}
	return labels
}

// List returns words, or an empty slice in place of nil, so that JSON shows [] instead of null.
func List(words []string) []string {
	if words == nil {
		return []string{}
	}
	return words
}
