package dockerspec

import (
	"cmp"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
	"warden/api"
	"warden/internal/lazy"
	"warden/servicespec"
)

// An update is a merge of three specs. "current" is the stored spec. "shown" is current after
// formatting it for a client and parsing it again. "asked" is the client's parsed request. Where
// asked equals shown, the client has changed nothing, and the value of current stays. The merge
// thus keeps the settings that Docker has no field for, without needing a list of them. It also
// keeps the spelling of all unchanged settings, so that no task is replaced.

// update turns the result of the parser into the next version of current.
func (p *serviceParser) update(posted *swarm.ServiceSpec, current *api.ServiceSpec) {
	seen := FormatServiceSpec(current, hasDefaults(posted))
	shown := parseService(&seen, current, p.opt)
	p.excuse(shown.findings)
	asked, next := p.spec, api.Clone(current)
	keepPortSettings(asked.Ports, current.Ports)
	keepPortSettings(shown.spec.Ports, current.Ports)
	// A spec without platforms keeps those of an unchanged image, and so their spelling, too.
	if place := posted.TaskTemplate.Placement; (place == nil || len(place.Platforms) == 0) && asked.Task.Image == current.Task.Image {
		p.store(platformsSpelling.path, shown.spec.DockerFields[platformsSpelling.path])
	}
	askedFields, shownFields := asked.DockerFields, shown.spec.DockerFields
	asked.DockerFields, shown.spec.DockerFields = nil, nil
	next.Update, next.Rollback = cmp.Or(next.Update, servicespec.DefaultPolicy()), cmp.Or(next.Rollback, servicespec.DefaultPolicy())
	changed := merge(next.ProtoReflect(), shown.spec.ProtoReflect(), asked.ProtoReflect())
	if changed || !maps.Equal(withoutBlanks(askedFields), withoutBlanks(shownFields)) {
		// A default that the client has only read and posted back does not count as stated.
		maps.DeleteFunc(askedFields, func(path, value string) bool { return shownFields[path] == value && current.DockerFields[path] == "" })
		next.DockerFields = askedFields
	}

	// A kept value can change its meaning when another value changes. For example, a MaxConcurrent
	// of 0 follows the replicas. Such a value is replaced by the one that the client asks for.
	t := next.Task
	if next.Mode == api.ServiceMode_SERVICE_MODE_REPLICATED_JOB && atOnce(next) != atOnce(asked) {
		next.MaxConcurrent = asked.MaxConcurrent
	}
	if hasInit(t) != hasInit(asked.Task) {
		t.Container = cmp.Or(t.Container, &api.Container{})
		t.Container.Init = asked.Task.Container.Init
	}
	switch {
	case t.Network == nil && asked.Task.Network != nil && t.SharesHostNetwork() != asked.Task.SharesHostNetwork():
		t.Network = asked.Task.Network
	case t.Network == nil && current.Task.OwnNetwork():
		// A program of the host that leaves its last network must not move to the node's network.
		t.Network = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}
	}
	p.spec, p.task = next, t
	// A posted label counts as the client's own, unless Warden may have added it to the spec that
	// the client read.
	if zone := posted.Labels[ZoneLabel]; zone != "" && (zone == p.opt.Zone || zone == warden.DefaultZone || zone != current.Task.Zone) {
		delete(next.DockerFields, zoneImpliedPath)
	} else {
		p.storeIf(zoneImplied(current), zoneImpliedPath, blank)
	}
}

var listIndex = lazy.Regexp(`\[\d+\]`)

// excuse removes each refusal that the current spec gets too, ignoring positions in lists. Managers
// decide whether a service may keep a setting that a new service cannot get.
func (p *serviceParser) excuse(had Findings) {
	if p.refusals > findingsMax { // The list is incomplete, so it must not become empty.
		return
	}
	anywhere := func(f Finding) Finding {
		f.Field = listIndex().ReplaceAllString(f.Field, "")
		return f
	}
	known := map[Finding]bool{}
	for _, f := range had {
		known[anywhere(f)] = f.Refusal
	}
	p.findings = slices.DeleteFunc(p.findings, func(f Finding) bool { return known[anywhere(f)] })
}

// hasDefaults reports whether a spec has every field that FormatServiceSpec adds for defaults. The
// client has then probably read the service with them.
func hasDefaults(s *swarm.ServiceSpec) bool {
	t := s.TaskTemplate
	return t.ContainerSpec != nil && t.ContainerSpec.StopGracePeriod != nil && t.RestartPolicy != nil && t.RestartPolicy.Delay != nil &&
		s.UpdateConfig != nil && s.UpdateConfig.Monitor != 0 && s.RollbackConfig != nil && s.RollbackConfig.Monitor != 0
}

func withoutBlanks(stored map[string]string) map[string]string {
	stored = maps.Clone(stored)
	maps.DeleteFunc(stored, func(path, value string) bool { return value == blank })
	return stored
}

// keepPortSettings gives each port the further zones and the range that it has in current.
func keepPortSettings(ports, current []*api.PortConfig) {
	type identity struct {
		protocol          api.Protocol
		mode              api.PublishMode
		published, target uint32
	}
	identify := func(p *api.PortConfig) identity {
		if p.Published != 0 {
			return identity{p.Protocol, p.Mode, p.Published, 0}
		}
		return identity{p.Protocol, p.Mode, 0, p.Target}
	}
	had := map[identity][]*api.PortConfig{} // Several entries may have one target and no number.
	for _, p := range current {
		had[identify(p)] = append(had[identify(p)], p)
	}
	for _, p := range ports {
		if same := had[identify(p)]; len(same) > 0 {
			p.Zones, p.ChooseFrom, p.ChooseTo = slices.Clone(same[0].Zones), same[0].ChooseFrom, same[0].ChooseTo
			had[identify(p)] = same[1:]
		}
	}
}

// mergedApart names the messages that are merged field by field. Others are replaced as a whole.
var mergedApart = []protoreflect.Name{"task", "container", "resources", "placement", "update", "rollback"}

// unordered names the lists whose order has no meaning. The docker command sorts some of them in
// every update.
var unordered = []protoreflect.Name{"ports", "env", "constraints", "secrets", "configs", "mounts", "networks", "names", "groups",
	"capability_add", "capability_drop", "ulimits"}

// merge copies into next each field in which asked differs from shown, and reports whether
// there is such a field.
func merge(next, shown, asked protoreflect.Message) (changed bool) {
	fields := next.Descriptor().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case sameField(f, shown, asked):
			continue
		case slices.Contains(mergedApart, f.Name()):
			merge(next.Mutable(f).Message(), shown.Get(f).Message(), asked.Get(f).Message())
		case asked.Has(f):
			next.Set(f, asked.Get(f))
		default:
			next.Clear(f)
		}
		changed = true
	}
	return changed
}

// sameField reports whether the field means the same in both messages.
func sameField(f protoreflect.FieldDescriptor, a, b protoreflect.Message) bool {
	switch x, y := a.Get(f), b.Get(f); {
	case a.Has(f) != b.Has(f):
		return false
	case x.Equal(y):
		return true
	case f.IsList():
		return slices.Contains(unordered, f.Name()) && slices.Equal(sortedEntries(x.List()), sortedEntries(y.List()))
	case f.IsMap() || f.Message() == nil:
		return false
	default:
		fields := f.Message().Fields()
		for i := range fields.Len() {
			if !sameField(fields.Get(i), x.Message(), y.Message()) {
				return false
			}
		}
		return true
	}
}

// sortedEntries returns the encoded entries of a list of texts or messages.
func sortedEntries(list protoreflect.List) []string {
	all := make([]string, list.Len())
	for i := range all {
		switch entry := list.Get(i).Interface().(type) {
		case string:
			all[i] = entry
		case protoreflect.Message:
			// Only text that is not UTF-8 fails, which a manager refuses.
			data, _ := proto.MarshalOptions{Deterministic: true}.Marshal(entry.Interface())
			all[i] = string(data)
		}
	}
	slices.Sort(all)
	return all
}
