package dockerview

import (
	"encoding/base64"

	"warden/api"
)

// Secret shows a secret and who uses its versions, never a value.
func Secret(s *api.Secret, uses []*api.SecretUse) Object {
	if l := s.GetLogin(); l != nil {
		return file(s, uses, Member{"Login", Object{{"Registry", l.GetRegistry()}, {"User", l.GetUser()}}})
	}
	return file(s, uses)
}

// Config shows a config, the content of one of its versions in base64, and who uses its versions.
func Config(s *api.Secret, v *api.SecretVersion, uses []*api.SecretUse) Object {
	return append(file(s, uses, Member{"Data", base64.StdEncoding.EncodeToString(v.GetData())}), Member{"DataVersion", v.GetVersion()})
}

func file(s *api.Secret, uses []*api.SecretUse, spec ...Member) Object {
	versions := make([]Object, 0, len(uses))
	for _, u := range uses {
		versions = append(versions, Object{
			{"Version", u.GetVersion()},
			{"CreatedAt", Stamp(u.GetCreatedNs())},
			{"Size", u.GetSizeBytes()},
			{"Current", u.GetCurrent()},
			{"Services", List(u.GetServices())},
			{"Tasks", u.GetTasks()},
		})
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
