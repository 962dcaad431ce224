package secrets

import (
	"cmp"
	"fmt"

	"warden"
	"warden/api"
	"warden/control/internal/needs"
	"warden/store"
	"warden/taskspec"
)

// Only nodes expand templates. The checks in this file use sample values to find, while the
// operator is still there, the mistakes that would make every node reject a task.

// checkTemplate refuses an unknown template driver, and a template with a mistake.
func checkTemplate(v *store.View, op string, of *api.Secret, data []byte) error {
	switch err := taskspec.CheckTemplateDriver(of.TemplateDriver); {
	case of.TemplateDriver == "" || err != nil:
		return warden.Wrap(op, err)
	case v.ApplyVersion() < warden.ProgramsVersion:
		return needs.Upgrade(op, "older managers do not support templates")
	case of.Guarded && !of.Config: // The data is a ciphertext.
		return nil
	}
	return warden.Wrap(op, taskspec.Template{Text: data, Secret: !of.Config}.Check())
}

// checkNextVersion refuses the next version of a secret or config if it is a template with a
// mistake, or if it would break the templates of a service that follows it. A fault that a service
// has without the new version is no reason to refuse, because a leaked secret must be replaceable.
func checkNextVersion(v *store.View, op string, of *api.Secret, data []byte) error {
	if err := checkTemplate(v, op, of, data); err != nil || of.Guarded && !of.Config {
		return err
	}
	for sv := range v.ServicesBySecret(of.Id) {
		t := sv.Spec.Task
		if !follows(sv, of.Id) || !t.HasTemplatedFiles() {
			continue
		}
		sample, facts, err := SampleTask(sv.Spec, v.ApplyVersion())
		from := taskspec.Sources{Facts: facts, Env: sample.Env}
		if err != nil || checkTemplatedFiles(v, t, from, nil) != nil {
			continue
		}
		if err := checkTemplatedFiles(v, t, from, map[string][]byte{of.Id: data}); err != nil {
			return warden.Wrap(op+": service "+sv.Spec.Name, err)
		}
	}
	return nil
}

// CheckPlaceholders refuses a spec whose placeholders or templates cannot work. It returns the
// values of the spec as one of its tasks would get them.
func CheckPlaceholders(v *store.View, spec *api.ServiceSpec, applyVersion uint32) (taskspec.Spec, error) {
	if !spec.Task.Expands() {
		return spec.Task.Values(applyVersion), nil
	}
	sample, facts, err := SampleTask(spec, applyVersion)
	if err != nil {
		return sample, err
	}
	return sample, checkTemplatedFiles(v, spec.Task, taskspec.Sources{Facts: facts, Env: sample.Env}, nil)
}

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

// checkTemplatedFiles refuses templates that refer to something that the spec lacks, or whose
// results would exceed the limits of a task's files. next holds, by ID, values that are about to
// become the current version. No secret is opened: zeros of its length stand for its value, so only
// its node finds the wrong references of a stored secret that is a template.
func checkTemplatedFiles(v *store.View, t *api.TaskSpec, from taskspec.Sources, next map[string][]byte) error {
	if !t.HasTemplatedFiles() {
		return nil
	}
	zeros := make([]byte, warden.SecretBytesMax)
	values := func(refs []*api.SecretReference) map[string][]byte {
		byTarget := map[string][]byte{}
		for _, ref := range refs {
			version := v.FileVersion(ref.SecretId, cmp.Or(ref.Version, v.File(ref.SecretId).GetCurrentVersion()))
			switch data := next[ref.SecretId]; {
			case data != nil && ref.Version == 0:
				byTarget[ref.Target] = data
			case version.GetConfig():
				byTarget[ref.Target] = version.Data
			default:
				byTarget[ref.Target] = zeros[:min(version.GetSizeBytes(), warden.SecretBytesMax)]
			}
		}
		return byTarget
	}
	from.Secrets, from.Configs = values(t.Secrets), values(t.Configs)
	check := func(noun string, refs []*api.SecretReference, texts map[string][]byte, bytesMax int) (err error) {
		total := 0
		for _, ref := range refs {
			size := len(texts[ref.Target])
			if ref.Templated {
				if size, err = (taskspec.Template{Text: texts[ref.Target], Secret: noun == "secret"}).Size(from); err != nil {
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
	return cmp.Or(check("secret", t.Secrets, from.Secrets, warden.TaskSecretsMax),
		check("config", t.Configs, from.Configs, warden.TaskConfigsMax))
}
