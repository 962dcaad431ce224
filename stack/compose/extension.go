package compose

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/taskspec"
)

// This file has the x-warden keys: the settings that Docker has no field for.

// setOfTexts is a list that a later file replaces, so that the file can also empty it.
func setOfTexts() *shape { return nameList.spelled(longList).merged(mergeAlways) }

func zonesShape() *shape { return object(keys{"zones": setOfTexts()}) }

func serviceExtensionShape() *shape {
	return object(keys{
		"zone":               aName,
		"confinement":        oneOf("ordinary", "strict"),
		"affinities":         setOfTexts(),
		"anti_affinities":    setOfTexts(),
		"placement_strategy": oneOf("default", "spread", "binpack", "random"),
		"port_zones":         mapOf(setOfTexts()),
		"host_program":       aBool.merged(mergeAlways),
		"early_peers":        aBool.merged(mergeAlways),
		"exclusive":          aBool.merged(mergeAlways),
		"exclusive_lease":    periodShape(),
		"shared_writes":      aBool.merged(mergeAlways),
		"identity":           aBool.merged(mergeAlways),
		"identity_files":     identityFilesShape(),
		"identity_dns":       setOfTexts(),
		"identity_audiences": setOfTexts(),
		"reload_command":     texts.spelled(longHealthTest).merged(mergeAlways),
		"makes":              setOfTexts(),
		"seed":               aName.merged(mergeAlways),
		"makes_timeout":      periodShape(),
		"job_timeout":        periodShape(),
		"every":              periodShape(),
		"schedule":           aText.merged(mergeAlways),
		"time_zone":          aText.merged(mergeAlways),
	})
}

func referenceExtensionShape() *shape {
	return object(keys{"on_change": oneOf("restart", "signal", "command", "none"), "signal": aName, "version": aText, "env": aName})
}

// checkExtensionVersion warns about x-warden in a file whose version has no extensions there.
func (l *loader) checkExtensionVersion(root *node) {
	version := root.get("version")
	if version == nil || l.compose {
		return
	}
	minor, _ := dockerMinor(version.written)
	used := root.get("x-warden") != nil && minor < 4
	for _, section := range sections {
		for _, n := range root.get(section).entries() {
			used = used || n.get("x-warden") != nil && minor < 7
		}
	}
	if used {
		l.warn(version, "the docker command refuses x-warden in a file of this version", "to keep the file usable with docker stack deploy, write \"3.7\" or later")
	}
}

// zoneNames returns the valid names among nodes, sorted.
func (c *converter) zoneNames(nodes ...*node) (names []string) {
	for _, n := range nodes {
		if warden.CheckName("zone", n.text) != nil {
			c.fail(n, n.shown()+" is not the name of a zone", "wardenctl zone ls lists the zones")
			continue
		}
		names = append(names, n.text)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// labelZone gives the service the zone of its x-warden, or else of its label, or else of the stack.
func (b *builder) labelZone() {
	own := b.node.get("x-warden", "zone")
	label, labelled := b.Spec.Labels[dockerspec.ZoneLabel]
	if own != nil && labelled && label != own.text {
		b.fail(own, "contradicts the label "+dockerspec.ZoneLabel, "remove one of them")
	}
	n := cmp.Or(own, b.tree.get("x-warden", "zone"))
	if n == nil || own == nil && labelled || b.zoneNames(n) == nil {
		return
	}
	b.zone = b.from("Labels."+dockerspec.ZoneLabel, n).text
	b.Spec.Labels[dockerspec.ZoneLabel] = b.zone
}

// labelWriters turns the keys about writers into the labels that mean the same.
func (b *builder) labelWriters() {
	for _, to := range []struct{ key, label string }{
		{"exclusive", dockerspec.ExclusiveLabel},
		{"exclusive_lease", dockerspec.ExclusiveLeaseLabel},
		{"shared_writes", dockerspec.SharedWritesLabel},
	} {
		n := b.node.get("x-warden", to.key)
		if n == nil {
			continue
		}
		if text, isLabelled := b.Spec.Labels[to.label]; isLabelled && text != n.text {
			b.fail(n, "differs from the label "+to.label, "remove one of them")
		}
		b.Spec.Labels[to.label] = b.from("Labels."+to.label, n).text
	}
}

// labelZones gives a network, secret or config the zones of its x-warden or its label. Without
// these, it gets the zone that x-warden gives all services that use it, or that of the stack if no
// service does. In all other cases the zones depend on the cluster, and the label stays absent.
func (c *converter) labelZones(o Origin, labels map[string]string, section string, n *node) {
	const field = "Labels." + dockerspec.ZonesLabel
	label, labelled := labels[dockerspec.ZonesLabel]
	users := slices.Collect(maps.Keys(c.users[[2]string{section, o.Key}]))
	var zones []string
	switch own, stack := n.get("x-warden", "zones"), c.tree.get("x-warden", "zone"); {
	case own != nil && own.empty():
		c.fail(own, "names no zone", "name at least one, or remove the key")
	case own != nil:
		zones = c.zoneNames(o.from(field, own).items...)
		if labelled && !slices.Equal(zones, slices.Sorted(strings.SplitSeq(strings.ReplaceAll(label, " ", ""), ","))) {
			c.fail(own, "contradicts the label "+dockerspec.ZonesLabel, "remove one of them")
		}
	case labelled:
	case len(users) == 1 && users[0] != "":
		zones = users
	case len(users) == 0 && stack != nil:
		zones = c.zoneNames(o.from(field, stack))
	}
	if len(zones) > 0 {
		labels[dockerspec.ZonesLabel] = strings.Join(zones, ",")
	}
}

func (b *builder) extend(f func(*api.ServiceSpec)) { b.extensions = append(b.extensions, f) }

// extensionKeys reads the x-warden of the service and of its ports.
func (b *builder) extensionKeys() {
	x := b.node.get("x-warden")
	confinement := api.Confinement(api.Confinement_value["CONFINEMENT_"+strings.ToUpper(x.get("confinement").str())])
	if host := x.get("host_program"); host.bool() {
		if b.node.get("image").str() != warden.HostImage {
			b.fail(host, "a program of the host has no image of a registry", "write image: host")
		} else if confinement == api.Confinement_CONFINEMENT_ORDINARY {
			b.fail(x.get("confinement"), "a program of the host is always confined strictly", removeHint)
		}
		confinement = api.Confinement_CONFINEMENT_STRICT
		// Remove the tag that Docker's clients add to an image.
		b.Spec.TaskTemplate.ContainerSpec.Image = warden.HostImage
	}
	if confinement != api.Confinement_CONFINEMENT_UNSPECIFIED {
		b.extend(func(spec *api.ServiceSpec) {
			spec.Task.Container = cmp.Or(spec.Task.Container, &api.Container{})
			spec.Task.Container.Confinement = confinement
		})
	}
	if n := x.get("affinities"); n != nil {
		list := b.affinities(n)
		b.extendPlacement(func(p *api.Placement) { p.Affinities = slices.Clone(list) })
	}
	if n := x.get("anti_affinities"); n != nil {
		list := b.affinities(n)
		b.extendPlacement(func(p *api.Placement) { p.AntiAffinities = slices.Clone(list) })
	}
	if n := x.get("placement_strategy"); n != nil {
		strategy := api.PlacementStrategy(api.PlacementStrategy_value["PLACEMENT_STRATEGY_"+strings.ToUpper(n.text)])
		b.extendPlacement(func(p *api.Placement) { p.Strategy = strategy })
	}
	if n := x.get("early_peers"); n != nil {
		b.extend(func(spec *api.ServiceSpec) { spec.EarlyPeers = n.bool() })
	}
	b.portZones(x.get("port_zones"))
	b.identity(x)
	b.reloadCommand(x.get("reload_command"))
	b.rounds(x)
}

// ReloadField is the field of a Service's Origin that stands for its reload command. Docker's spec
// has no such field.
const ReloadField = "ReloadCommand"

// reloadCommand reads a command that is written as the test of a health check. An empty string, an
// empty list and [NONE] remove the command.
func (b *builder) reloadCommand(n *node) {
	if n == nil {
		return
	}
	words := b.from(ReloadField, n).strings()
	if slices.Equal(words, []string{taskspec.HealthShell, ""}) || slices.Equal(words, []string{taskspec.HealthNone}) {
		words = nil
	}
	b.extend(func(spec *api.ServiceSpec) { spec.Task.ReloadCommand = slices.Clone(words) })
}

func (b *builder) extendPlacement(set func(*api.Placement)) {
	b.extend(func(spec *api.ServiceSpec) {
		spec.Placement = cmp.Or(spec.Placement, &api.Placement{})
		set(spec.Placement)
	})
}

// affinities returns the expressions of a list. A service of the stack may be named by its key.
func (b *builder) affinities(list *node) (all []string) {
	for _, n := range list.items {
		a, err := warden.ParseAffinity(n.text)
		if err != nil {
			b.fail(n, n.shown()+" is not an affinity", "write service==NAME, service.labels.KEY==VALUE or container.labels.KEY==VALUE")
			continue
		}
		text := a.String()
		if key, ok := strings.CutPrefix(text, "service=="); ok && b.tree.get("services", key) != nil {
			text = "service==" + b.stack + "_" + key
		}
		all = append(all, text)
	}
	return all
}

// portZones reads the zones of ports: from each port's x-warden, or else from port_zones, whose
// keys are TARGET[/PROTOCOL].
func (b *builder) portZones(byTarget *node) {
	type port struct {
		target, published uint32
		udp               bool
	}
	zones, used := map[port][]string{}, map[*node]bool{}
	for _, n := range b.node.get("ports").list() {
		target, protocol := n.get("target").str(), strings.ToLower(cmp.Or(n.get("protocol").str(), "tcp"))
		exact, either := byTarget.get(target+"/"+protocol), byTarget.get(target)
		used[exact], used[either] = true, true
		if list := cmp.Or(n.get("x-warden", "zones"), exact, either); list != nil && b.spend(list, len(list.items), 0) {
			zones[port{uint32(n.get("target").int()), uint32(n.get("published").int()), protocol == "udp"}] = b.zoneNames(list.items...)
		}
	}
	for _, n := range byTarget.entries() {
		if !used[n] {
			b.fail(n, "the service publishes no port with this target", "name the port on which the task listens, such as 80 or 53/udp")
		}
	}
	if len(zones) == 0 {
		return
	}
	b.extend(func(spec *api.ServiceSpec) {
		for _, p := range spec.Ports {
			udp := p.Protocol == api.Protocol_PROTOCOL_UDP
			list, ok := zones[port{p.Target, p.Published, udp}]
			if !ok { // The cluster may have chosen the published port.
				list, ok = zones[port{p.Target, 0, udp}]
			}
			if ok {
				p.Zones = slices.Clone(list)
			}
		}
	})
}

// extendReferences reads the x-warden of a service's secrets or configs.
func (b *builder) extendReferences(section string, refs []fileReference) {
	for _, ref := range refs {
		x := ref.node.get("x-warden")
		if x.empty() {
			continue
		}
		setChange, onChange, signal := b.onChange(x)
		pin := x.get("version")
		version, err := strconv.ParseUint(pin.str(), 10, 63)
		if pin != nil && pin.text != "latest" && (err != nil || version == 0) {
			b.fail(pin, pin.shown()+" is not a version", "write a number from 1, or latest to follow new versions")
		}
		env := x.get("env")
		if env != nil && section == "configs" {
			b.fail(env, "is only for secrets", "put a value that is not secret into environment")
		}
		b.extend(func(spec *api.ServiceSpec) {
			list, folder := spec.Task.Secrets, "/run/secrets"
			if section == "configs" {
				list, folder = spec.Task.Configs, "/"
			}
			for _, r := range list {
				if r.SecretName != ref.name || targetPath(folder, cmp.Or(r.Target, r.SecretName)) != targetPath(folder, ref.file.Name) {
					continue
				}
				if setChange {
					r.OnChange, r.Signal = onChange, signal
				}
				if pin != nil {
					r.Version = version
				}
				if env != nil {
					r.Env = env.text
				}
			}
		})
	}
}

func targetPath(folder, target string) string {
	if path.IsAbs(target) {
		return path.Clean(target)
	}
	return path.Join(folder, target)
}

// onChange reads on_change and signal. A signal alone implies on_change: signal.
func (b *builder) onChange(x *node) (set bool, onChange api.OnChange, signal string) {
	word, name := x.get("on_change"), x.get("signal")
	switch {
	case name != nil && word != nil && word.text != "signal":
		b.fail(name, "contradicts on_change", "write on_change: signal, or remove this key")
	case name != nil && taskspec.SignalNumber(taskspec.SignalName(name.text)) == 0:
		b.fail(name, name.shown()+" is not a signal", "name one such as HUP or USR1")
	case name != nil:
		return true, api.OnChange_ON_CHANGE_SIGNAL, taskspec.SignalName(name.text)
	case word.str() == "signal":
		b.fail(word, "names no signal", "add a key such as signal: HUP")
	case word.str() == "command":
		return true, api.OnChange_ON_CHANGE_COMMAND, ""
	case word.str() == "none":
		return true, api.OnChange_ON_CHANGE_NONE, ""
	}
	return word != nil, api.OnChange_ON_CHANGE_UNSPECIFIED, ""
}
