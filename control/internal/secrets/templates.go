package secrets

import (
	"cmp"

	"warden"
	"warden/api"
	"warden/internal/clients/specrule"
	"warden/store"
	"warden/taskspec"
)

// checkTemplate refuses an unknown template driver, and a template with a mistake.
func checkTemplate(op string, of *api.Secret, data []byte) error {
	switch err := taskspec.CheckTemplateDriver(of.TemplateDriver); {
	case of.TemplateDriver == "" || err != nil:
		return warden.Wrap(op, err)
	case of.Guarded && !of.Config: // The data is a ciphertext.
		return nil
	}
	return warden.Wrap(op, taskspec.Template{Text: data, Secret: !of.Config}.Check())
}

// checkNextVersion refuses the next version of a secret or config if it is a template with a
// mistake, or if it would break the templates of a service that follows it. A fault that a service
// has without the new version is no reason to refuse, because a leaked secret must be replaceable.
func checkNextVersion(v *store.View, op string, of *api.Secret, data []byte) error {
	if err := checkTemplate(op, of, data); err != nil || of.Guarded && !of.Config {
		return err
	}
	stored := Values(v)
	next := func(kind api.Kind, ref *api.SecretReference) []byte {
		if ref.SecretId == of.Id && ref.Version == 0 {
			return data
		}
		return stored(kind, ref)
	}
	for sv := range v.ServicesBySecret(of.Id) {
		if !follows(sv, of.Id) || !sv.Spec.Task.HasTemplatedFiles() {
			continue
		}
		if _, err := specrule.CheckPlaceholders(sv.Spec, v.ApplyVersion(), stored); err != nil {
			continue
		}
		if _, err := specrule.CheckPlaceholders(sv.Spec, v.ApplyVersion(), next); err != nil {
			return warden.Wrap(op+": service "+sv.Spec.Name, err)
		}
	}
	return nil
}

// Values returns the stored values of configs, and stand-ins for those of secrets. The references
// must be resolved.
func Values(v *store.View) specrule.Values {
	return func(_ api.Kind, ref *api.SecretReference) []byte {
		version := v.FileVersion(ref.SecretId, cmp.Or(ref.Version, v.File(ref.SecretId).GetCurrentVersion()))
		if version.GetConfig() {
			return version.Data
		}
		return specrule.Sealed(version.GetSizeBytes())
	}
}
