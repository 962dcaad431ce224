package agent

import (
	"fmt"
	"maps"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// expandFiles replaces each template among the spec's secrets and configs by its result, and wipes
// the template. An expanded config may hold secrets, so it moves to the spec's secrets. The spec
// must have the files of the record, in the same order. The caller must wipe the spec even after an
// error. Errors: CodeInvalid, CodeTooLarge.
//
// A template can insert only the files in the spec, although the node may hold the secrets of other
// tasks. An inserted file is never expanded itself.
func expandFiles(spec *executor.Spec, record *api.Task) error {
	s := record.GetSpec()
	if !s.HasTemplatedFiles() {
		return nil
	}
	var replaced []sensitive.Bytes
	defer func() {
		for _, template := range replaced {
			template.Wipe()
		}
	}()
	expand := func(noun string, refs []*api.SecretReference, files []executor.SecretFile, texts map[string][]byte, from taskspec.Sources, bytesMax int) error {
		total := 0
		for i, ref := range refs {
			if ref.GetTemplated() {
				template := taskspec.Template{Text: texts[ref.GetTarget()], Secret: noun == "secret"}
				result, err := template.Expand(from)
				if err == nil && ref.GetEnv() != "" {
					err = checkSteady(template, from, s)
				}
				if err != nil {
					clear(result)
					return warden.Wrap(fmt.Sprintf("expanding version %d of %s %q", ref.GetVersion(), noun, ref.GetSecretName()), err)
				}
				replaced, files[i].Data = append(replaced, files[i].Data), sensitive.New(result)
			}
			if total += files[i].Data.Len(); total > bytesMax {
				return tooLarge("the sum of the task's %ss with their placeholders replaced", noun)
			}
		}
		return nil
	}
	from := taskspec.Sources{Facts: record.Facts(), Env: spec.Env, Secrets: map[string][]byte{}, Configs: map[string][]byte{}}
	err := useAll(spec.Secrets, from.Secrets, func() error {
		return useAll(spec.Configs, from.Configs, func() error {
			if err := expand("secret", s.GetSecrets(), spec.Secrets, from.Secrets, from, warden.TaskSecretsMax); err != nil {
				return err
			}
			return expand("config", s.GetConfigs(), spec.Configs, from.Configs, from, warden.TaskConfigsMax)
		})
	})
	if err != nil {
		return err
	}
	var plain []executor.SecretFile
	for i, f := range spec.Configs {
		if s.GetConfigs()[i].GetTemplated() {
			spec.Secrets = append(spec.Secrets, f)
		} else {
			plain = append(plain, f)
		}
	}
	spec.Configs = plain
	return nil
}

// checkSteady refuses a template for a variable if the template inserts a file that is replaced in
// place. The variable would keep the old value without notice.
func checkSteady(template taskspec.Template, from taskspec.Sources, s *api.TaskSpec) error {
	from.Secrets, from.Configs = maps.Clone(from.Secrets), maps.Clone(from.Configs)
	for _, ref := range s.Files() {
		if !ref.InPlace() {
			continue
		}
		delete(from.Secrets, ref.GetTarget())
		delete(from.Configs, ref.GetTarget())
		if _, err := template.Size(from); err != nil {
			return invalid("the template has env=, so the file %q that it inserts needs on-change=restart", ref.GetSecretName())
		}
	}
	return nil
}

// useAll puts the value of each file into values under its target, and calls f. The values are
// valid only until f returns.
func useAll(files []executor.SecretFile, values map[string][]byte, f func() error) error {
	if len(files) == 0 {
		return f()
	}
	return files[0].Data.Use(func(b []byte) error {
		values[files[0].Target] = b
		return useAll(files[1:], values, f)
	})
}
