package dockerspec

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// The paths of the parts of a service's spec that hold most fields.
const (
	inTask      = "TaskTemplate."
	inContainer = inTask + "ContainerSpec."
)

// ParseService returns the spec that a client asks for. The caller must pass the result to
// servicespec.Complete, and must not use it if a finding is a refusal. The result shares no memory
// with the arguments. A new service without a name keeps the empty name.
//
// current is the stored spec for an update, and nil for a new service. The result differs from
// current only where spec differs from FormatServiceSpec(current). An update therefore keeps all
// settings that Docker has no field for.
//
// The findings cover everything that the spec alone shows. A manager may still refuse the result,
// for example because a secret is missing or the zone forbids a mount.
func ParseService(spec *swarm.ServiceSpec, current *api.ServiceSpec, opt Options) (*api.ServiceSpec, Findings) {
	asked := parseService(spec, current, opt)
	if current.GetTask() != nil {
		asked.update(spec, current)
	}
	return asked.spec, asked.findings
}

// serviceParser holds the result of reading one Docker spec.
type serviceParser struct {
	opt      Options
	current  *api.TaskSpec // nil for a new service
	spec     *api.ServiceSpec
	task     *api.TaskSpec // the task of spec
	findings Findings
	refusals int // including those that findings has no room for
}

// parseService translates spec. From current it takes only the spelling of the image, the zone, the
// settings about writers, and the identities of secrets, configs and networks.
func parseService(spec *swarm.ServiceSpec, current *api.ServiceSpec, opt Options) *serviceParser {
	task := &api.TaskSpec{Container: &api.Container{}, Resources: &api.Resources{}}
	p := &serviceParser{opt: opt, current: current.GetTask(), task: task,
		spec: &api.ServiceSpec{Name: cmp.Or(spec.Name, current.GetName()), Task: task, Placement: &api.Placement{}}}
	if current == nil && spec.Name != "" {
		p.report("Name", warden.CheckNameAnyCase("service", spec.Name))
	}
	p.labels(spec.Labels, current)
	p.mode(spec.Mode)
	t := &spec.TaskTemplate
	p.runtime(t)
	container := cmp.Or(t.ContainerSpec, &swarm.ContainerSpec{})
	// Many checks depend on the image and the network.
	p.image(container.Image)
	p.networks(t.Networks)
	p.container(container)
	p.resources(t.Resources)
	p.restartPolicy(t.RestartPolicy)
	p.placement(t.Placement)
	p.logDriver(t.LogDriver)
	task.Force = cmp.Or(t.ForceUpdate, p.current.GetForce())
	p.spec.Update = p.updateConfig(updateConfigPath, spec.UpdateConfig)
	p.spec.Rollback = p.updateConfig(rollbackConfigPath, spec.RollbackConfig)
	p.endpoint(spec.EndpointSpec)
	p.report("TaskTemplate", taskspec.CheckDockerFields(p.spec.DockerFields))
	return p
}

// labels takes the zone and the settings about writers out of the labels.
func (p *serviceParser) labels(labels map[string]string, current *api.ServiceSpec) {
	zone := labels[ZoneLabel]
	if zone != "" {
		p.report(zonePath, warden.CheckName("zone", zone))
		p.storeIf(zone == warden.DefaultZone, zonePath, stated)
	}
	p.storeIf(zone == "" && p.current == nil && cmp.Or(p.opt.Zone, warden.DefaultZone) != warden.DefaultZone, zoneImpliedPath, blank)
	p.task.Zone = cmp.Or(zone, p.current.GetZone(), p.opt.Zone)
	p.spec.Labels = maps.Clone(labels)
	delete(p.spec.Labels, ZoneLabel)
	p.writers(current)
	p.checkLabels("Labels", p.spec.Labels)
	// If a misspelt label were stored, the service would silently run in another zone.
	for _, key := range slices.Sorted(maps.Keys(p.spec.Labels)) {
		if namesZone(key) {
			p.refuse(keyed("Labels", key), "this label does not choose the zone of a service", "write "+ZoneLabel)
		}
	}
}

// namesZone reports whether a label's key looks as if it chose a zone.
func namesZone(key string) bool {
	key = strings.ToLower(strings.TrimSpace(key))
	return key == ZoneLabel || key == ZonesLabel
}

// checkLabels reports each label that is out of bounds.
func (p *serviceParser) checkLabels(path string, labels map[string]string) {
	if !p.fits(path, len(labels), warden.LabelsMax) {
		return
	}
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		if err := warden.CheckLabels("labels", map[string]string{key: labels[key]}); err != nil {
			p.report(keyed(path, key), err)
		}
	}
}

func (p *serviceParser) runtime(t *swarm.TaskSpec) {
	const hint = "describe the service with ContainerSpec"
	if t.Runtime != "" && t.Runtime != swarm.RuntimeContainer {
		p.refuse(inTask+"Runtime", "the runtime "+quote(t.Runtime)+" is not supported", hint)
	}
	if t.PluginSpec != nil {
		p.refuse(inTask+"PluginSpec", "nodes load no plugins", hint)
	}
	if t.NetworkAttachmentSpec != nil {
		p.refuse(inTask+"NetworkAttachmentSpec", "only tasks of services can join networks", hint)
	}
}

// findingsMax bounds the refusals, and the warnings, about one spec.
const findingsMax = 100

func (p *serviceParser) refuse(path, text, hint string) {
	if p.refusals++; p.refusals <= findingsMax {
		p.findings.refuse(path, text, hint)
	}
}

func (p *serviceParser) warn(path, text, hint string) {
	if len(p.findings)-min(p.refusals, findingsMax) < findingsMax {
		p.findings = append(p.findings, Finding{Field: path, Text: text, Hint: hint})
	}
}

// report refuses the field if err is not nil, and reports whether the field is valid.
func (p *serviceParser) report(path string, err error) bool {
	if err != nil {
		p.refuse(path, err.Error(), warden.HintOf(err))
	}
	return err == nil
}

// fits refuses a list with more than most entries, so that no later step has to read it.
func (p *serviceParser) fits(path string, n, most int) bool {
	if n > most {
		p.refuse(path, "the field has "+strconv.Itoa(n)+" entries", "the limit is "+strconv.Itoa(most))
	}
	return n <= most
}

// check applies the managers' checks to a task that has only the settings in part, so that a
// refusal can name the field. It reports whether the settings are valid.
func (p *serviceParser) check(path string, part *api.TaskSpec) bool {
	part.Restart = api.RestartCondition_RESTART_ANY
	if part.Image == "" {
		part.Image = "image"
		if p.task.Image == warden.HostImage {
			part.Image = warden.HostImage
		}
	}
	if part.Network == nil {
		part.Network = &api.TaskNetwork{Mode: p.networkMode()}
	}
	values := part.Values(warden.ApplyVersion)
	return p.report(path, taskspec.Check(values)) && p.report(path, taskspec.CheckAsked(values, nil))
}

// count narrows a number to the size of Warden's field.
func (p *serviceParser) count(path string, n uint64, most uint32) uint32 {
	if n > uint64(most) {
		p.refuse(path, strconv.FormatUint(n, 10)+" is too large", "the limit is "+strconv.FormatUint(uint64(most), 10))
		return 0
	}
	return uint32(n)
}

// choose returns the value whose Word equals word, ignoring case. The empty word selects the first
// value, and an unknown word is refused.
func choose[T interface{ Word() string }, W ~string](p *serviceParser, path string, word W, values ...T) T {
	if word == "" {
		return values[0]
	}
	words := make([]string, len(values))
	for i, v := range values {
		if words[i] = v.Word(); strings.EqualFold(words[i], string(word)) {
			return v
		}
	}
	p.refuse(path, quote(word)+" is not supported", "use "+strings.Join(words[:len(words)-1], ", ")+" or "+words[len(words)-1])
	return values[0]
}

// indexed returns the path of an entry of a list.
func indexed(path string, i int) string { return path + "[" + strconv.Itoa(i) + "]" }

// keyed returns the path of an entry of a map.
func keyed(path, key string) string {
	if !warden.Printable(key) {
		return path + "." + quote(key)
	}
	return path + "." + warden.Clip(key)
}

// quote returns a client's text in a form that is safe in a message.
func quote[T ~string](text T) string { return strconv.Quote(warden.Clip(string(text))) }

// unique returns the texts in their canonical spelling, without repetitions.
func unique(texts []string, canonical func(string) string) (all []string) {
	seen := make(map[string]bool, len(texts))
	for _, text := range texts {
		if text = canonical(text); !seen[text] {
			seen[text], all = true, append(all, text)
		}
	}
	return all
}

func asIs(text string) string { return text }
