package specrule

import (
	"cmp"
	"fmt"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// Only nodes expand templates. The checks in this file use sample values to find the mistakes that
// would make every node reject a task. The operator thus sees them at once.

// SampleTask replaces the placeholders of the spec for its first slot and for its last slot, whose
// names are the shortest and the longest. It returns the values and the facts of the last slot.
func SampleTask(spec *api.ServiceSpec, applyVersion uint32) (sample taskspec.Spec, facts taskspec.Facts, err error) {
	for _, slot := range []uint64{1, max(1, spec.Replicas)} {
		facts = taskspec.SampleFacts(spec.Name, spec.Labels, slot, spec.Mode.Global())
		if sample, err = taskspec.Expand(spec.Task.Values(applyVersion), facts); err != nil {
			break
		}
	}
	return sample, facts, err
}

// CheckPlaceholders refuses a spec whose placeholders or templates cannot work. It returns the
// values of the spec as one of its tasks would get them.
func CheckPlaceholders(spec *api.ServiceSpec, applyVersion uint32, values Values) (taskspec.Spec, error) {
	return CheckPlaceholdersOfPart(spec, nil, applyVersion, values)
}

// CheckPlaceholdersOfPart is like CheckPlaceholders, for a spec from which secrets or configs were
// removed. The parameter whole is the original task spec, or nil. Templates may still insert the
// removed files, which count as empty.
func CheckPlaceholdersOfPart(spec *api.ServiceSpec, whole *api.TaskSpec, applyVersion uint32, values Values) (taskspec.Spec, error) {
	t := spec.Task
	if !t.Expands() {
		return t.Values(applyVersion), nil
	}
	sample, facts, err := SampleTask(spec, applyVersion)
	if err != nil || !t.HasTemplatedFiles() {
		return sample, err
	}
	byTarget := func(kind api.Kind, refs, ofWhole []*api.SecretReference) map[string][]byte {
		all := map[string][]byte{}
		for _, ref := range ofWhole {
			all[ref.GetTarget()] = nil
		}
		for _, ref := range refs {
			all[ref.Target] = values(kind, ref)
		}
		return all
	}
	const secret, config = api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG
	from := taskspec.Sources{Facts: facts, Env: sample.Env,
		Secrets: byTarget(secret, t.Secrets, whole.GetSecrets()), Configs: byTarget(config, t.Configs, whole.GetConfigs())}
	return sample, cmp.Or(checkTemplates(secret, t.Secrets, from.Secrets, from), checkTemplates(config, t.Configs, from.Configs, from))
}

// checkTemplates refuses templates that refer to something that the spec lacks, or whose results
// would exceed the limits of a task's files. texts holds the values of refs by target.
func checkTemplates(kind api.Kind, refs []*api.SecretReference, texts map[string][]byte, from taskspec.Sources) (err error) {
	noun, _, bytesMax := limitsOf(kind)
	total := 0
	for _, ref := range refs {
		size := len(texts[ref.Target])
		if ref.Templated {
			template := taskspec.Template{Text: texts[ref.Target], Secret: kind == api.Kind_KIND_SECRET}
			if size, err = template.Size(from); err != nil {
				return warden.Wrap(fmt.Sprintf("%s %q", noun, ref.SecretName), err)
			}
		}
		total += size
	}
	if total > bytesMax {
		return warden.Errorf(warden.CodeTooLarge, "",
			"its %ss have %d bytes together with their placeholders replaced; the limit is %d", noun, total, bytesMax)
	}
	return nil
}
