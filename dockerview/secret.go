package dockerview

import (
	"encoding/base64"

	"warden/api"
	"warden/secrets/recipe"
)

// Secret shows a secret and who uses its versions, never a value.
func Secret(s *api.Secret, uses []*api.SecretUse) Object {
	var spec []Member
	if l := s.GetLogin(); l != nil {
		spec = append(spec, Member{"Login", Object{{"Registry", l.GetRegistry()}, {"User", l.GetUser()}}})
	}
	if r := s.GetRecipe(); r != nil {
		generated := Object{{"Length", r.GetLength()}, {"Alphabet", recipe.FormatAlphabet(r.GetAlphabet())}}
		if every := s.GetRotateEveryNs(); every != 0 {
			generated = append(generated, Member{"RotateEvery", length(every)})
		}
		spec = append(spec, Member{"Generated", generated})
	}
	return file(s, uses, spec...)
}

// Config shows a config, the content of one of its versions in base64, and who uses its versions.
func Config(s *api.Secret, v *api.SecretVersion, uses []*api.SecretUse) Object {
	return append(file(s, uses, Member{"Data", base64.StdEncoding.EncodeToString(v.GetData())}), Member{"DataVersion", v.GetVersion()})
}

func file(s *api.Secret, uses []*api.SecretUse, spec ...Member) Object {
	versions := make([]Object, 0, len(uses))
	for _, u := range uses {
		versions = append(versions, append(Object{
			{"Version", u.GetVersion()},
			{"CreatedAt", Stamp(u.GetCreatedNs())},
			{"Size", u.GetSizeBytes()},
			{"Current", u.GetCurrent()},
			{"Services", List(u.GetServices())},
			{"Tasks", u.GetTasks()},
		}, ifAny("DownNodes", u.GetDownNodes())...))
	}
	if s.GetGuarded() {
		spec = append(spec, Member{"Guarded", true})
	}
	if driver := s.GetTemplateDriver(); driver != "" {
		spec = append(spec, Member{"Templating", Object{{"Name", driver}}})
	}
	return record(s.GetId(), s.GetMeta(),
		Member{"Spec", append(Object{
			{"Name", s.GetName()},
			{"Labels", labelsOf(s.GetLabels())},
			{"Zones", List(s.GetZones())},
		}, spec...)},
		Member{"CurrentVersion", s.GetCurrentVersion()},
		Member{"Versions", versions},
	)
}
