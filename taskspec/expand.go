package taskspec

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"warden"
)

// Facts holds the values of one task's placeholders. A node chooses its own host name and platform,
// and a label can be any text, so every method that inserts these values checks its result.
type Facts struct {
	ServiceID, ServiceName string
	ServiceLabels          map[string]string

	TaskID string
	Slot   uint64
	Global bool // the task belongs to a global service

	NodeID, NodeHostname, NodeOS, NodeArch string
}

// SampleFacts returns the facts of a task that does not exist yet. The values that are unknown are
// short and harmless, so that a mistake in a spec shows before a node is chosen.
func SampleFacts(service string, labels map[string]string, slot uint64, global bool) Facts {
	id := strings.Repeat("0", warden.IDLength)
	return Facts{ServiceID: id, ServiceName: service, ServiceLabels: labels, TaskID: id, Slot: slot, Global: global,
		NodeID: id, NodeHostname: "n1", NodeOS: "linux", NodeArch: "amd64"}
}

// machines maps Go's names of architectures, which nodes report, to the names that `uname -m`
// prints, which Docker inserts.
var machines = map[string]string{"amd64": "x86_64", "arm64": "aarch64"}

// value returns the text that replaces a piece. It reports false for a label that must exist and
// does not. It does not handle the functions of secrets and configs.
func (f Facts) value(p piece) (text string, ok bool) {
	switch p.name {
	case serviceID:
		return f.ServiceID, true
	case serviceName:
		return f.ServiceName, true
	case serviceLabels:
		return fmt.Sprint(f.ServiceLabels), true
	case labelOrEmpty, labelOrError:
		text, ok = f.ServiceLabels[p.arg]
		return text, ok || p.name == labelOrEmpty
	case nodeID:
		return f.NodeID, true
	case nodeHostname:
		return f.NodeHostname, true
	case nodeOS:
		return f.NodeOS, true
	case nodeArch:
		return cmp.Or(machines[f.NodeArch], f.NodeArch), true
	case taskID:
		return f.TaskID, true
	case taskName:
		return f.TaskName(), true
	case taskSlot:
		return f.slot(), true
	case quoted:
		return p.arg, true
	}
	return string(p.text), true
}

// TaskName returns the value of {{.Task.Name}}, which is Swarm's name of the task.
func (f Facts) TaskName() string { return f.ServiceName + "." + f.slot() + "." + f.TaskID }

// slot returns the value of {{.Task.Slot}}. As in Docker, it is the node's ID in a global service.
func (f Facts) slot() string {
	if f.Global {
		return f.NodeID
	}
	return strconv.FormatUint(f.Slot, 10)
}

// expand replaces the placeholders in a setting, and stops as soon as the result has more than
// bytesMax bytes. In a path, no inserted value may contain a slash. what names the setting in
// errors, which contain nothing else of the text but a placeholder.
func (f Facts) expand(what, text string, bytesMax int, isPath bool) (string, error) {
	var b strings.Builder
	for p := range pieces([]byte(text), false) {
		value, ok := f.value(p)
		switch {
		case !ok:
			return "", warden.Hint(invalid("%s uses the label %q, which the service does not have", what, warden.Clip(p.arg)), missingLabelHint)
		case isPath && p.name != "" && strings.Contains(value, "/"):
			return "", warden.Hint(invalid("%s uses %s, whose value %q contains a slash", what, warden.Clip(string(p.text)), warden.Clip(value)),
				"a placeholder can stand for one name in a path, or for a part of a name")
		case b.Len()+len(value) > bytesMax:
			return "", tooLarge("%s is too long with its placeholders replaced; the limit is %d bytes", what, bytesMax)
		}
		b.WriteString(value)
	}
	return b.String(), nil
}

const missingLabelHint = `give the service this label, or write {{index .Service.Labels "KEY"}}, which is empty without the label`

// Hostname replaces the placeholders in a host name. Errors: CodeInvalid, CodeTooLarge.
func (f Facts) Hostname(text string) (string, error) {
	what := fmt.Sprintf("the hostname %q", warden.Clip(text))
	name, err := f.expand(what, text, wordMax, false)
	switch {
	case err != nil || name == text:
	case len(name) > hostnameMax:
		return "", warden.Hint(invalid("%s gets %d characters; the limit is %d", what, len(name), hostnameMax), fmt.Sprintf("use fewer placeholders; an ID has %d characters", warden.IDLength))
	case !hostPattern().MatchString(name):
		return "", warden.Hint(invalid("%s becomes %q, which is not a hostname", what, warden.Clip(name)), "a hostname has only letters, digits, '-' and '.'")
	}
	return name, err
}

// VolumeName replaces the placeholders in a volume's name. The slot is a number even in a global
// service, as it is without Program.Templates: a service must find its data again after it has got
// its first other placeholder. Errors: CodeInvalid, CodeTooLarge.
func (f Facts) VolumeName(source string) (string, error) {
	f.Global = false
	what := fmt.Sprintf("the volume %q", warden.Clip(source))
	name, err := f.expand(what, source, volumeNameMax, false)
	if err != nil {
		return "", err
	}
	switch err := CheckVolumeName(name); {
	case err == nil:
		return name, nil
	case name == source:
		return "", err
	}
	return "", warden.Hint(invalid("%s becomes %q, which is not the name of a volume", what, warden.Clip(name)), volumeNameHint)
}

// VolumePattern is like VolumeName for a task without a node. The placeholders of the node stay in
// the result, in their shortest spelling. It returns "" if no node would give a valid name.
func (f Facts) VolumePattern(source string) string {
	sample := SampleFacts("", nil, 0, false)
	f.NodeID, f.NodeHostname, f.NodeOS, f.NodeArch, f.Global = sample.NodeID, sample.NodeHostname, sample.NodeOS, sample.NodeArch, false
	if _, err := f.VolumeName(source); err != nil {
		return ""
	}
	var b strings.Builder
	for p := range pieces([]byte(source), false) {
		value, _ := f.value(p)
		if strings.HasPrefix(p.name, ".Node.") {
			value = "{{" + p.name + "}}"
		}
		b.WriteString(value)
	}
	return b.String()
}

// envBytesMax bounds all environment variables of a task together, with their placeholders
// replaced. A spec without placeholders cannot have more.
const envBytesMax = warden.CommandBytes / 2

// Expand returns the spec that one task runs: a copy of s without placeholders, and with Templates
// false. Without Templates, only the placeholders that VolumeName knows are replaced. Otherwise
// Expand checks the result as Check does. Pure. Errors: CodeInvalid, CodeTooLarge. No error
// contains the value of an environment variable.
func Expand(s Spec, f Facts) (Spec, error) {
	s.Mounts = slices.Clone(s.Mounts)
	if !s.Templates {
		for i, m := range s.Mounts {
			if m.Type == MountVolume {
				s.Mounts[i].Source = VolumeName(m.Source, f.ServiceName, f.Slot)
			}
		}
		return s, nil
	}
	var err error
	if s.Container.Hostname, err = f.Hostname(s.Container.Hostname); err != nil {
		return Spec{}, err
	}
	if s.Env, err = f.env(s.Env); err != nil {
		return Spec{}, err
	}
	for i := range s.Mounts {
		m := &s.Mounts[i]
		if m.Type == MountVolume && m.Source != "" {
			if m.Source, err = f.VolumeName(m.Source); err != nil {
				return Spec{}, err
			}
		}
		asked := m.Target
		if m.Target, err = f.expand(fmt.Sprintf("the target %q", warden.Clip(asked)), asked, mountPathMax, true); err != nil {
			return Spec{}, err
		}
		// The zone has judged the target with its placeholders.
		if m.Target == sysDir && asked != sysDir {
			return Spec{}, warden.Wrap("with its placeholders replaced", errKernelTarget(sysDir))
		}
	}
	s.Templates = false
	if err := Check(s); err != nil {
		return Spec{}, warden.Wrap("with its placeholders replaced", err)
	}
	return s, nil
}

// env replaces the placeholders in the values of environment variables, but not in their names.
func (f Facts) env(env []string) ([]string, error) {
	env, total := slices.Clone(env), 0
	for i, e := range env {
		if key, text, found := strings.Cut(e, "="); found {
			value, err := f.expand(fmt.Sprintf("environment variable %q", warden.Clip(key)), text, warden.EnvBytesMax, false)
			if err != nil {
				return nil, err
			}
			env[i] = key + "=" + value
		}
		if total += len(env[i]); total > envBytesMax {
			return nil, tooLarge("the environment is too large with its placeholders replaced; the limit is %d bytes", envBytesMax)
		}
	}
	return env, nil
}

// withSampleVolumes returns the mounts with a valid name for each volume whose name has a
// placeholder. Such a name can be checked only with its values, which Expand does.
func withSampleVolumes(mounts []Mount) []Mount {
	mounts = slices.Clone(mounts)
	for i, m := range mounts {
		if m.Type == MountVolume && len(m.Source) <= mountPathMax && HasPlaceholder(m.Source) {
			mounts[i].Source = "sample"
		}
	}
	return mounts
}

// LabelsUsed returns those of a service's labels that the program's placeholders refer to, or nil
// if there are none. Pure.
func (p Program) LabelsUsed(labels map[string]string) (used map[string]string) {
	texts := []string{p.Container.Hostname}
	for _, e := range p.Env {
		_, value, _ := strings.Cut(e, "=")
		texts = append(texts, value)
	}
	for _, m := range p.Mounts {
		if texts = append(texts, m.Target); m.Type == MountVolume {
			texts = append(texts, m.Source)
		}
	}
	for _, text := range texts {
		for p := range pieces([]byte(text), false) {
			value, has := labels[p.arg]
			switch {
			case p.name == serviceLabels:
				return maps.Clone(labels)
			case has && (p.name == labelOrEmpty || p.name == labelOrError):
				if used == nil {
					used = map[string]string{}
				}
				used[p.arg] = value
			}
		}
	}
	return used
}
