package dashboard

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"warden/api"
	"warden/internal/keys/makerlogin"
	"warden/policy"
)

func (s *scene) allTasks() iter.Seq[*api.Task] {
	return func(yield func(*api.Task) bool) {
		for _, lines := range s.tasks {
			for _, l := range lines {
				if !yield(taskOf(l)) {
					return
				}
			}
		}
	}
}

// sets holds a set of IDs for each secret.
type sets map[string]map[string]bool

func (s sets) add(secret, id string) {
	if s[secret] == nil {
		s[secret] = map[string]bool{}
	}
	s[secret][id] = true
}

type secretVersion struct {
	id      string
	version uint64
}

// isSilent reports whether the node does not report, so that nobody knows what runs there.
func (s *scene) isSilent(nodeID string) bool {
	return s.states[nodeID].GetLiveness() != api.Liveness_LIVENESS_READY
}

func (s *scene) secretRows() map[string]any {
	services, nodes, past := sets{}, sets{}, sets{}
	pinned := map[secretVersion]bool{}
	for id, sv := range s.services {
		for _, r := range sv.GetSpec().GetTask().GetSecrets() {
			services.add(r.GetSecretId(), id)
			pinned[secretVersion{r.GetSecretId(), r.GetVersion()}] = true
		}
	}
	// The spec of a maker has no references to the secrets that the maker's task gets.
	for id, secret := range s.secrets {
		job := s.makers[secret.GetName()]
		if job == nil {
			continue
		}
		services.add(id, job.GetId())
		for _, l := range s.tasks[job.GetId()] {
			if t := taskOf(l); t.Holds() && s.nodes[t.GetNodeId()] != nil {
				nodes.add(id, t.GetNodeId())
			}
		}
	}
	for t := range s.allTasks() {
		if !t.Holds() {
			continue
		}
		has := func(r *api.SecretReference) {
			if s.nodes[t.GetNodeId()] != nil {
				nodes.add(r.GetSecretId(), t.GetNodeId())
			}
			if s.services[t.GetServiceId()] != nil {
				services.add(r.GetSecretId(), t.GetServiceId())
			}
		}
		for _, r := range s.specOf(t).GetSecrets() {
			has(r)
		}
		for _, login := range t.Logins() {
			has(login)
		}
	}
	for node, exposures := range s.exposures {
		// The tasks of a silent node are orphaned once they are replaced, but they may still run.
		for _, e := range exposures {
			inUse := e.GetVersion() == s.secrets[e.GetSecretId()].GetCurrentVersion() || pinned[secretVersion{e.GetSecretId(), e.GetVersion()}]
			if inUse && s.isSilent(node) {
				nodes.add(e.GetSecretId(), node)
			}
		}
		for _, e := range exposures {
			if !nodes[e.GetSecretId()][node] {
				past.add(e.GetSecretId(), node)
			}
		}
	}
	return rowsOf(s.secrets, func(secret *api.Secret) any {
		id := secret.GetId()
		row := secretRow{
			Name: nameOf(secret), Login: secret.GetLogin() != nil, Zones: secret.GetZones(), Version: secret.GetCurrentVersion(),
			Services: sorted(services[id]), Nodes: sorted(nodes[id]), PastNodes: len(past[id]), Step: new(s.rotation(secret)),
		}
		if row.Version != 0 {
			row.Changed = millis(cmp.Or(s.versions[id].GetMeta().GetCreatedNs(), secret.GetMeta().GetUpdatedNs()))
		}
		s.addRenewal(&row, secret)
		return row
	})
}

// nameOf returns the name of a secret, or the registry of a login.
func nameOf(secret *api.Secret) string {
	return cmp.Or(secret.GetLogin().GetRegistry(), secret.GetName())
}

// rotation returns the step that gives a secret a new value.
func (s *scene) rotation(secret *api.Secret) step {
	st := s.step("Give it the value in FILE", "secret rotate %s FILE", reference(secret.GetName(), secret.GetId()))
	if secret.GetRecipe() != nil {
		st = s.step("Generate a new value", "secret rotate %s --generate", reference(secret.GetName(), secret.GetId()))
	}
	if login := secret.GetLogin(); login != nil {
		st = s.step("Change the password at "+login.GetRegistry()+", then store the new one",
			"registry login --username USER %s"+strings.Repeat(" --zone %s", len(secret.GetZones())),
			append([]string{login.GetRegistry()}, secret.GetZones()...)...)
	}
	if job := s.makers[secret.GetName()]; job != nil {
		st = s.step("Start a round of the job "+job.GetSpec().GetName(), "secret rotate --job %s", reference(secret.GetName(), secret.GetId()))
	} else if s.isMakersLogin(secret) {
		st.Text = "A job logs in with this secret, so first read " + makerlogin.Manual + ". " + st.Text
	}
	// A change needs the right in every zone of the secret, or in the cluster if it names none.
	zones := secret.GetZones()
	if len(zones) == 0 {
		return s.needing(policy.Deploy, "", st)
	}
	missing := slices.IndexFunc(zones, func(zone string) bool { return !s.holds(policy.Deploy, zone) })
	return s.needing(policy.Deploy, zones[max(0, missing)], st)
}

// isMakersLogin reports whether a job that makes secrets uses this secret.
func (s *scene) isMakersLogin(secret *api.Secret) bool {
	for _, job := range s.makers {
		if slices.ContainsFunc(job.GetSpec().GetTask().GetSecrets(), func(r *api.SecretReference) bool { return r.SecretId == secret.GetId() }) {
			return true
		}
	}
	return false
}
