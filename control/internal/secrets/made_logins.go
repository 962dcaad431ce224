package secrets

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/control/internal/lookup"
	"warden/store"
	"warden/taskspec"
)

// This file lets a job make a registry login. Users name the registry, but the stored spec names
// the secret that holds the login of the job's zone. The job's file keeps the registry's name.

// NameLogins replaces each registry among the secrets that t makes with the name of the zone's
// login. It returns the logins that PlanMade must create, by name. newID returns an ID for the
// login of a registry.
func NameLogins(v *store.View, t *api.TaskSpec, newID func(registry string) string) map[string]*api.Secret {
	m, zone, missing := t.GetMakes(), cmp.Or(t.GetZone(), warden.DefaultZone), map[string]*api.Secret{}
	for i, name := range m.GetSecrets() {
		registry := registryMeant(v, name, zone)
		if registry == "" {
			continue
		}
		login := ownLogin(v, registry, zone)
		if login == nil {
			login = &api.Secret{Id: newID(registry), Zones: []string{zone}, Login: &api.RegistryLogin{Registry: registry}}
			login.Name = newLoginName(v, registry, login.Id)
			missing[login.Name] = login
		}
		if m.Files == nil {
			m.Files = map[string]string{}
		}
		m.Secrets[i], m.Files[login.Name] = login.Name, cmp.Or(m.Files[name], registry)
	}
	return missing
}

// registryMeant returns the registry that a maker in the zone means with the name, or "" if the
// name is that of a secret. No secret has a scheme or a port in its name. A bare host is ambiguous,
// as "tls.key" shows, so it means a registry only if that registry has a login.
func registryMeant(v *store.View, name, zone string) string {
	registry, err := taskspec.RegistryHost(name)
	switch s := v.SecretByName(name); {
	case err != nil || strings.HasSuffix(name, "//"):
		return ""
	case strings.Contains(name, ":"):
		return registry
	case registry != name, s != nil && (s.Login == nil || slices.Contains(s.Zones, zone)):
		return ""
	case len(v.Logins(registry)) > 0 || v.Whole().Login(registry) != nil:
		// The whole view reveals only that the name is taken, which any caller may learn.
		return registry
	}
	return ""
}

// ownLogin returns the login for the registry that names the zone, or nil. It may have no value.
func ownLogin(v *store.View, registry, zone string) *api.Secret {
	return cmp.Or(replacedBy(v.Logins(registry), []string{zone})...)
}

// resolveMade is like View.Resolve for a secret, but also finds a login that a job makes by
// REGISTRY or REGISTRY/ZONE.
func resolveMade(v *store.View, op, ref string) (id string, err error) {
	id, err = v.Resolve(api.Kind_KIND_SECRET, ref)
	if err == nil && makerOf(v, v.Secret(id)) != nil {
		return id, nil
	}
	registry, zone, _ := taskspec.ParseLoginReference(strings.TrimPrefix(ref, "https://"))
	logins := lookup.Reference{Kind: api.Kind_KIND_SECRET, Text: taskspec.LoginReference(registry, cmp.Or(zone, taskspec.AnyLogin))}
	made := slices.DeleteFunc(logins.Objects(v), func(o *api.Object) bool { return makerOf(v, o.GetSecret()) == nil })
	switch len(made) {
	case 0:
		return id, err
	case 1:
		return made[0].GetSecret().Id, nil
	}
	return "", warden.Hint(warden.Errorf(warden.CodeAmbiguous, op, "jobs make logins for this registry in several zones"),
		"add the zone, as in "+taskspec.LoginReference(registry, made[0].GetSecret().Zones[0]))
}

// fileEndings are the endings that mark a secret's name as a file name rather than a host.
var fileEndings = strings.Fields(".cer .cert .conf .crt .env .jks .json .key .p12 .pass .password .pem .pfx .pub .secret .token .txt .yaml .yml")

// newMadeWarnings returns the warnings about a secret that is created for the job.
func newMadeWarnings(v *store.View, job string, s *api.Secret) []string {
	if s.Login != nil {
		if general := api.LoginOfZone(v.Logins(s.Login.Registry), ""); general != nil {
			return []string{fmt.Sprintf("after the first round, zone %s uses the job's login for registry %s, and not the login without zones",
				s.Zones[0], s.Login.Registry)}
		}
	} else if host, _ := taskspec.RegistryHost(s.Name); host == s.Name && !slices.Contains(fileEndings, path.Ext(host)) {
		return []string{notALogin(job, host)}
	}
	return nil
}

func notALogin(job, host string) string {
	return fmt.Sprintf("job %[1]s makes %[2]s as an ordinary secret, which nodes do not use to pull images. If you mean the login "+
		"for that registry, run `wardenctl service update --makes-rm %[2]s --makes-add https://%[2]s %[1]s`", job, host)
}

// MistakenLogins returns a note for each ordinary secret of the job that no service uses, and that
// is named after a registry from which the job's zone pulls.
func MistakenLogins(v *store.View, job *api.Service) (notes []string) {
	for _, name := range job.Spec.Task.Makes.GetSecrets() {
		s := v.SecretByName(name)
		if !strings.Contains(name, ".") || s.GetLogin() != nil || len(slices.Collect(v.ServicesBySecret(s.GetId()))) > 0 {
			continue
		}
		if slices.ContainsFunc(v.Services(), func(sv *api.Service) bool {
			return sv.Spec.Task.Zone == job.Spec.Task.Zone && taskspec.Registry(sv.Spec.Task.Image) == name
		}) {
			notes = append(notes, notALogin(job.Spec.Name, name))
		}
	}
	return notes
}
