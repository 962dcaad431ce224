package servicespec

import (
	"fmt"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// setting is a text of a spec in which a node can replace placeholders.
type setting struct {
	kind string // one of the constants below
	key  string // the name of an environment variable
	text string
	set  func(text string)
}

const (
	inHostname = "the hostname"
	inEnv      = "environment variable"
	inVolume   = "the volume"
	inTarget   = "the target"
)

// String names the setting in messages. It leaves out the value of an environment variable.
func (s setting) String() string {
	if s.kind == inEnv {
		return fmt.Sprintf("%s %q", s.kind, warden.Clip(s.key))
	}
	return fmt.Sprintf("%s %q", s.kind, warden.Clip(s.text))
}

// needsTemplates reports whether the setting's placeholders need TaskSpec.Templates. In a volume's
// name, nodes replace {{.Task.Slot}} and {{.Service.Name}} even without that field.
func (s setting) needsTemplates() bool {
	return taskspec.HasPlaceholder(s.text) && (s.kind != inVolume || taskspec.CheckVolumeSource(s.text) != nil)
}

// canBePlain reports whether the setting is valid with braces that are not replaced.
func (s setting) canBePlain() bool { return s.kind == inEnv || s.kind == inTarget }

func (s setting) equal(o setting) bool { return s.kind == o.kind && s.key == o.key && s.text == o.text }

func settingsOf(t *api.TaskSpec) (all []setting) {
	if c := t.GetContainer(); c != nil {
		all = append(all, setting{kind: inHostname, text: c.Hostname})
	}
	for i, e := range t.GetEnv() {
		key, value, _ := strings.Cut(e, "=")
		all = append(all, setting{inEnv, key, value, func(text string) { t.Env[i] = key + "=" + text }})
	}
	for _, m := range t.GetMounts() {
		if m.Type == api.MountType_MOUNT_TYPE_VOLUME {
			all = append(all, setting{kind: inVolume, text: m.Source})
		}
		all = append(all, setting{kind: inTarget, text: m.Target, set: func(text string) { m.Target = text }})
	}
	return all
}

// completeTemplates sets t.Templates only if a placeholder needs it, as stored specs and signed
// orders do. An update that changes none of the settings keeps the field even without a
// placeholder, because clearing the field would replace the tasks.
//
// The current spec may have placeholders that its tasks get as plain text, because it is older than
// Templates. They stay plain text until an update changes their own setting. If the update needs
// Templates for another setting, they are escaped.
func completeTemplates(t *api.TaskSpec, opt Options) (warnings []warden.Reason) {
	warn := func(format string, args ...any) {
		warnings = append(warnings, warden.Reason{Class: WarnPlainBraces, Text: fmt.Sprintf(format, args...)})
	}
	current := opt.Current.GetTask()
	had := settingsOf(current)
	var asked, plain []setting
	for _, s := range settingsOf(t) {
		if !strings.Contains(s.text, "{{") {
			continue
		}
		old := slices.ContainsFunc(had, s.equal)
		switch {
		case !s.needsTemplates():
		case old && s.canBePlain() && !current.Templates && !t.Templates:
			plain = append(plain, s)
		default:
			asked = append(asked, s)
		}
		if !old && s.kind != inVolume && taskspec.HasNearPlaceholder(s.text) {
			warn("%s has braces that are not a placeholder, so they stay as they are. `wardenctl service create --help` lists the placeholders", s)
		}
	}
	for _, m := range t.Mounts {
		if m.Type == api.MountType_MOUNT_TYPE_BIND && taskspec.HasPlaceholder(m.Source) {
			warn("the source %q keeps its braces: placeholders cannot choose the path of a bind mount", warden.Clip(m.Source))
		}
	}
	t.Templates = len(asked) > 0 || current.GetTemplates() && slices.EqualFunc(had, settingsOf(t), setting.equal)
	for _, s := range plain {
		if t.Templates {
			s.set(taskspec.Escape(s.text))
		}
		warn("%s keeps its braces, as it has so far. To have its placeholders replaced, set it again with a change, such as a space after the opening braces", s)
	}
	return warnings
}
