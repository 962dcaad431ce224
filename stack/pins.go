package stack

import (
	"warden/api"
	"warden/dockerspec"
	"warden/stack/compose"
)

// warnOfPins warns of the old versions of secrets and configs that spec pins although the file does
// not ask for them.
func (p *planner) warnOfPins(declared *compose.Service, spec *api.ServiceSpec) {
	stated, unstated := api.Clone(spec), api.Clone(spec)
	for _, r := range stated.Task.Files() {
		r.Version = 0
	}
	declared.Extend(stated)
	refs := unstated.Task.Files()
	for i, r := range stated.Task.Files() {
		if r.Version != 0 {
			refs[i].Version = 0
		}
	}
	p.found(&declared.Origin, dockerspec.OldVersions(unstated, func(kind api.Kind, name string) uint64 {
		return p.now.records[key{kind, name}].file().GetCurrentVersion()
	}))
}
