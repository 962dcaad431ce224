package settings

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/network/egress"
	"warden/internal/typed"
	"warden/taskspec"
)

// Hardened has the keys and values for which the shorthand "hardened" stands. A key that is also
// given wins. Package production checks the same settings.
var Hardened = map[string]string{"host-network": "forbid", "lost-volume": "wait", "secret-env": "forbid"}

// Harden returns the request that gives a zone the settings of Hardened.
func Harden(zone string) *api.UpdateZoneRequest {
	request := &api.UpdateZoneRequest{Reference: zone}
	for key, text := range Hardened {
		r := Zone.Row(key)
		_ = r.value.put(request, r.updateField("add"), text) // The texts are valid.
	}
	return request
}

// Zone has the settings of an api.Zone, apart from its protected services.
var Zone = Table{
	{Key: "guarded", Compared: true, field: "guard", value: guarded},
	{Key: "host-network", field: "host_network_forbidden", value: forbidden, widens: becomes("allow"),
		help: "whether tasks can use the host network (default allow)"},
	{Key: "host-port", Shape: List, field: "host_ports", value: valueOf("port", parseHostPort, (*api.HostPort).Text), widens: adds,
		help:       "let each task call this port of its own node, such as 53/udp (repeatable)",
		removeHelp: "close this port of their own nodes to tasks"},
	{Key: "egress", field: "task_policy.egress_listed", value: oneOf("listed|open", true, false), widens: becomes("open"),
		help: "whether tasks reach every address outside the cluster, or only the listed ones (default open)"},
	{Key: "egress-add", Shape: List, field: "task_policy.egress_allowed", update: "egress_*",
		value: verbatim("destination").splitBy(destinations), widens: addsDestination,
		help:       "add `DESTINATION` to the egress list, such as 10.1.2.3:5432 or 0.0.0.0/0:443 (repeatable)",
		removeHelp: "remove `DESTINATION` from the egress list"},
	{Key: "ipv6", field: "task_policy.ipv6_allowed", value: allowed, widens: becomes("allow"),
		help: "whether published ports answer IPv6 clients, and tasks reach IPv6 addresses (default forbid)"},
	{Key: "confinement", field: "task_policy.confinement", usual: fixed("ordinary"), widens: becomes("ordinary"),
		value: oneOf("ordinary|strict", api.Confinement_CONFINEMENT_ORDINARY.Number(), api.Confinement_CONFINEMENT_STRICT.Number()),
		help:  "the least confinement of tasks (default ordinary)"},
	{Key: "cap-add", Shape: List, field: "task_policy.capability_add", value: trimmed("stringArray"), widens: addsCapability,
		help: "allow tasks to have `CAPABILITY`, such as NET_ADMIN, or ALL (repeatable)"},
	{Key: "cap-drop", Shape: List, field: "task_policy.capability_drop", value: trimmed("stringArray"), widens: dropsFewer,
		help: "forbid tasks to have `CAPABILITY`, or ALL (repeatable)"},
	{Key: "setuid", field: "task_policy.setuid_allowed", value: allowed, widens: becomes("allow"),
		help:       "whether set-uid programs such as sudo work (default forbid)",
		updateHelp: "whether set-uid programs such as sudo work in new tasks"},
	{Key: "image", Shape: List, field: "task_policy.images", value: trimmed("stringArray"), usual: fixed(taskspec.AnyImage),
		widens: addsImage,
		help: "allow only `IMAGE` and others that are named so: a repository, REGISTRY/FOLDER/*, a digest, or host " +
			"(repeatable; default any)",
		updateHelp: "allow `IMAGE` and others that are named so; '*' allows any (repeatable)",
		removeHelp: "remove `IMAGE` from the images that the zone allows"},
	// A path below an allowed one widens too. It may be a node's state folder or the engine's
	// socket, which a zone must allow by name, and only the node knows where those are.
	{Key: "bind-mount", Shape: List, field: "task_policy.bind_mounts", value: verbatim("stringArray"), widens: adds,
		help:       "allow tasks to mount `PATH` of their nodes, and all below it (repeatable; default none)",
		removeHelp: "remove `PATH` from those that tasks may mount"},
	{Key: "host-sys", field: "task_policy.host_sys_allowed", value: allowed, widens: becomes("allow"),
		help: "whether a task can mount its node's /sys read-only at /sys (default forbid)"},
	{Key: "mount-propagation", field: "task_policy.propagation_allowed", value: allowed, widens: becomes("allow"),
		help: "whether a bind mount can have the propagation rslave, and so receive what the node mounts later (default forbid)"},
	{Key: "share-server", Shape: List, field: "task_policy.share_servers", value: names, widens: adds,
		help:       "allow tasks to mount the NFS and CIFS shares of `SERVER`, a host name or an IP address (repeatable; default none)",
		removeHelp: "remove `SERVER` from those whose shares new tasks may mount"},
	{Key: "secret-env", field: "task_policy.secret_env_forbidden", value: forbidden, widens: becomes("allow"),
		help: "whether tasks can get secrets as environment variables (default allow)"},
	{Key: "exec", field: "task_policy.exec_forbidden", value: forbidden, widens: becomes("allow"),
		help: "whether operators can run commands in tasks, and so read the tasks' secrets (a new zone allows it)"},
	{Key: "docker-api", field: "task_policy.read_api", value: oneOf("read-only|off", true, false), widens: becomes("read-only"),
		help: "whether a mount of /var/run/docker.sock gives a task a read-only API of the zone (off in a new zone)"},
	{Key: "identity-dns", Shape: List, field: "task_policy.identity_dns", value: names, widens: adds,
		help: "allow services to add the DNS name `NAME` to their certificates; '*.example.org' allows all names below example.org " +
			"(repeatable; default none)",
		removeHelp: "remove `NAME` from the DNS names that the zone allows"},
	{Key: "audience", Shape: List, field: "task_policy.audiences", value: verbatim("stringArray"), widens: adds,
		help:       "allow services to get tokens for `AUDIENCE`, such as sts.amazonaws.com (repeatable; a new zone allows none)",
		removeHelp: "remove `AUDIENCE` from those that the zone allows; running tasks lose their tokens for it"},
	// A new receiver gets to read all output, and a former one loses its record.
	{Key: "log-forward", field: "task_policy.log_forward", value: spelled("DEST", parseLogForward), usual: fixed("none"), widens: always,
		help: "send the output of all tasks to journald or tcp[+tls][+lf]://HOST:PORT; none turns forwarding off"},
	{Key: "log-destination", Shape: List, field: "task_policy.log_destinations", value: logDestination, widens: adds,
		help:       "allow services to send their output to `DEST` (repeatable; a new zone allows none)",
		removeHelp: "stop allowing services to send their output to `DEST`"},

	{Key: "lost-volume", field: "wait_for_lost_volumes", value: oneOf("empty|wait", false, true), widens: becomes("empty"),
		help: "whether a task whose volume is lost starts with an empty one, or waits (default empty)"},
	{Key: "offline-limit", field: "offline_limit_ns", value: durationOf(opt.ZeroOr(opt.ParseDuration)), widens: longer,
		help: "stop the tasks of a node that has heard no manager for this long, such as 12h; 0 for no limit. " +
			"If all managers are down or locked for longer, all tasks of the zone stop"},
	{Key: "deploy-on-managers", field: "deploy_on_managers", value: allowed, widens: becomes("allow"),
		help: "whether deployers' tasks can run on managers, where a task that escapes gets every key of the cluster (default forbid)"},
	{Key: "name-prefix", Shape: List, field: "owned.name_prefixes", update: "owned_*.name_prefixes",
		value: spelled("prefix", api.ParseNamePrefix).splitBy(commas), widens: givesUpNames,
		help:       "keep other zones from taking the names that begin with this prefix, such as shop (repeatable)",
		removeHelp: "give up the names that begin with this prefix, such as shop"},
	{Key: "port-range", Shape: List, field: "owned.port_ranges", update: "owned_*.port_ranges",
		value: valueOf("range", api.ParseOwnedPorts, (*api.OwnedPorts).Text).splitBy(commas), widens: givesUpPorts,
		help:       "keep other zones from taking these published ports, such as 8000-8099 (repeatable)",
		removeHelp: "give up these published ports, such as 8000-8099"},
	{Key: "quota", Shape: Map, field: "quotas", value: zoneQuotas, widens: raisesQuota,
		help: "limit what the zone can use"},
}

// guarded says only whether the zone has a charter. The pin stays out of the file, because an
// export comes from a manager, and hosts must take their pin from a signer.
var guarded = value{
	get: of(func(z *api.Zone) []string { return []string{strconv.FormatBool(z.GetGuard() != nil)} }),
	set: func(record proto.Message, text string) error {
		on, err := typed.Bool(text)
		if on {
			record.(*api.Zone).Guard = &api.ZoneGuard{}
		}
		return err
	},
}

// Protect has the names of a zone's protected services. Set gives each an empty allowance.
var Protect = &Row{Key: "protect", Shape: List, field: "task_policy.protected_services", widens: removes,
	value: valueOf("", func(name string) (*api.ProtectedService, error) { return &api.ProtectedService{Name: name}, nil },
		(*api.ProtectedService).GetName)}

// Allowance has the settings of an api.ProtectedService. Each has the key of the zone's rule that
// it lifts. With its default, the zone's rule applies.
var Allowance = Table{
	{Key: "host-network", field: "host_network", value: allowed, widens: becomes("allow")},
	{Key: "confinement", field: "ordinary_confinement", value: oneOf("ordinary|strict", true, false), widens: becomes("ordinary")},
	{Key: "cap-add", Shape: List, field: "capabilities", value: trimmed(""), widens: adds},
	{Key: "setuid", field: "setuid", value: allowed, widens: becomes("allow")},
	{Key: "image", Shape: List, field: "images", value: trimmed(""), widens: adds},
	{Key: "bind-mount", Shape: List, field: "bind_mounts", value: verbatim(""), widens: adds},
	{Key: "host-sys", field: "host_sys", value: allowed, widens: becomes("allow")},
	{Key: "mount-propagation", field: "propagation", value: allowed, widens: becomes("allow")},
	{Key: "share-server", Shape: List, field: "share_servers", value: names, widens: adds},
	{Key: "secret-env", field: "secret_env", value: allowed, widens: becomes("allow")},
	{Key: "log-destination", Shape: List, field: "log_destinations", value: logDestination, widens: adds},
}

// Signed reports whether the charter of a guarded zone holds the setting.
func (r *Row) Signed() bool {
	top, _, _ := strings.Cut(r.field, ".")
	_, inCharter := find(&api.CharterRules{}, top, false)
	return inCharter != nil || slices.Contains(Allowance, r)
}

// capabilitiesMax bounds a zone's capabilities, because the later checks take quadratic time. It
// leaves room for several spellings of each capability.
const capabilitiesMax = 256

func normalizeZone(z *api.Zone) (err error) {
	capabilities := sorted(slices.Concat(z.TaskPolicy.GetCapabilityAdd(), z.TaskPolicy.GetCapabilityDrop()))
	if len(capabilities) > capabilitiesMax {
		return warden.Errorf(warden.CodeTooLarge, "", "%d capabilities, but Linux has far fewer", len(capabilities))
	}
	for _, name := range capabilities {
		if taskspec.CapabilityName(name) == "RESET" {
			return invalid("RESET is not a capability; the list in a file is always the whole list")
		}
	}
	// With flags, the drop wins. A reviewer of a file should not need to know that.
	for _, name := range z.TaskPolicy.GetCapabilityAdd() {
		if slices.Contains(z.TaskPolicy.CapabilityDrop, name) {
			return invalid("both cap-add and cap-drop have %s", warden.Clip(name))
		}
	}
	if z.HostPorts = api.ChangeHostPorts(nil, nil, z.HostPorts); len(z.HostPorts) > warden.HostPortsMax {
		return warden.Errorf(warden.CodeTooLarge, "", "%d host ports; the limit is %d", len(z.HostPorts), warden.HostPortsMax)
	}
	if z.TaskPolicy, err = z.TaskPolicy.Normalized(); err != nil {
		return err
	}
	z.Owned, err = new(api.Owned).Changed(nil, z.Owned)
	return cmp.Or(err, api.CheckOfflineLimit(z.OfflineLimitNs))
}

func normalizeAllowance(s *api.ProtectedService) error {
	p, err := new(api.TaskPolicy).Changed(&api.UpdateZoneRequest{Protect: s})
	if err == nil {
		proto.Reset(s)
		proto.Merge(s, p.ProtectedServices[0])
	}
	return err
}

func parseHostPort(text string) (*api.HostPort, error) {
	return opt.ParseHostPort(strings.TrimSpace(text))
}

// destinations returns the entries of an egress list. The text may be that of a whole file.
func destinations(text string) (entries []string, err error) {
	rules, err := egress.ParseAll([]string{text})
	if err != nil {
		return nil, errors.New(err.Error() + ": " + warden.HintOf(err))
	}
	if len(rules) == 0 {
		return nil, errors.New("want an address, such as 10.1.2.3:5432")
	}
	for _, r := range rules {
		entries = append(entries, r.String())
	}
	return entries, nil
}

// logDestination leaves a malformed destination for the zone's rules to refuse, because the flag
// parser would print it with any password.
var logDestination = spelled("stringArray", func(text string) (string, error) {
	canonical, _ := taskspec.ParseLogDestination(lower(text))
	return cmp.Or(canonical, text), nil
})

// parseLogForward returns "" for none.
func parseLogForward(text string) (string, error) {
	if lower(text) == "none" {
		return "", nil
	}
	return taskspec.ParseLogDestination(lower(text))
}
