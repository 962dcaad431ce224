package deploy

import (
	"fmt"
	"slices"

	"warden"
	"warden/api"
)

// removal names a whole object, or one version of a secret or config.
type removal struct {
	object
	version uint64 // 0 for the whole object
}

func (r removal) String() string {
	if r.version != 0 {
		return fmt.Sprintf("%s@%d", r.object, r.version)
	}
	return r.object.String()
}

// neededBy reports whether a spec names the network, the secret or the config, or pins the version.
func (r removal) neededBy(t *api.TaskSpec) bool {
	for i, ref := range t.Files() {
		if valueObject(i >= len(t.Secrets), ref.SecretName) == r.object && (r.version == 0 || r.version == ref.Version) {
			return true
		}
	}
	return r.kind == api.Kind_KIND_NETWORK && slices.ContainsFunc(t.GetNetwork().GetNetworks(), func(n *api.NetworkAttachment) bool { return n.NetworkName == r.name })
}

func (e *Edit) unlisted(what string) error {
	return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "the charter of zone %s does not list %s", e.charter.Zone(), what), "see `wardenctl zone charter "+e.charter.Zone()+"`")
}

// Remove removes all lines of an object, or one version of a secret or config if version is not 0.
// It refuses what the newest order of a service needs, so remove the services first. An object that
// is not listed is no error. Errors: CodeInUse, and those of Order.
func (e *Edit) Remove(kind api.Kind, name string, version uint64) error {
	r, config := removal{object{kind, name}, version}, kind == api.Kind_KIND_CONFIG
	if version != 0 && version == e.charter.Value(config, name, 0).GetVersion() {
		return warden.Hint(warden.Errorf(warden.CodeInUse, "removing "+r.String(), "it is the current version"),
			fmt.Sprintf("rotate the %[1]s first, or destroy all its versions: `wardenctl %[1]s rm %[2]s`", noun(kind), name))
	}
	for _, service := range e.charter.Services() {
		if kind == api.Kind_KIND_SERVICE || e.removes(service) {
			continue
		}
		newest, err := e.Order(service, "")
		if err != nil {
			return warden.Wrap("removing "+r.String(), err)
		}
		if r.neededBy(newest.Spec.Task) {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "removing "+r.String(), "service %s uses it", service),
				fmt.Sprintf("run `wardenctl service update --%s-rm %s %s`, or remove the service", noun(kind), name, service))
		}
	}
	e.removed = append(e.removed, r)
	switch kind {
	case api.Kind_KIND_SERVICE:
		for _, o := range e.charter.Orders(name) {
			e.draft.RemoveOrder(o)
		}
	case api.Kind_KIND_NETWORK:
		if n := e.charter.Network(name); n != nil {
			e.draft.RemoveNetwork(n)
		}
	default:
		for _, line := range e.charter.Versions(config, name) {
			if version == 0 || version == line.Version {
				e.draft.RemoveValue(line)
			}
		}
	}
	return nil
}

// removes reports whether the entry removes the service.
func (e *Edit) removes(service string) bool {
	return slices.Contains(e.removed, removal{object: object{api.Kind_KIND_SERVICE, service}})
}
