package lookup

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/store"
	"warden/taskspec"
)

// ResourceOf names what a request is about, for the decision and the log.
func ResourceOf(req any) string {
	switch r := req.(type) {
	case interface{ GetReference() string }:
		return r.GetReference()
	case interface{ GetName() string }:
		return r.GetName()
	case *api.CreateServiceRequest:
		return r.GetSpec().GetName()
	case *api.ResolveImageRequest:
		return r.GetImage()
	case *api.LogInRequest:
		return r.GetRegistry()
	}
	return ""
}

// ZoneOf returns a zone that the request names, or "".
func ZoneOf(req any) string {
	switch r := req.(type) {
	case interface{ GetSpec() *api.ServiceSpec }:
		return r.GetSpec().GetTask().GetZone()
	case interface{ GetZone() string }:
		return r.GetZone()
	case interface{ GetZones() []string }:
		if zones := r.GetZones(); len(zones) > 0 {
			return zones[0]
		}
	}
	return ""
}

// ReferencesMax is the maximum number of references in one List call.
const ReferencesMax = 1000

// Reference is a text with which a request names an object of a kind.
type Reference struct {
	Kind api.Kind
	Text string
}

// Objects returns the objects of v that the reference names.
func (r Reference) Objects(v *store.View) (found []*api.Object) {
	switch r.Kind {
	case api.Kind_KIND_VOLUME:
		if volumes, err := VolumesOf(v, r.Text, ""); err == nil {
			return Wrap(volumes)
		}
	case api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG:
		if registry, zone, ok := taskspec.ParseLoginReference(r.Text); ok && r.Kind == api.Kind_KIND_SECRET {
			return Wrap(slices.DeleteFunc(slices.Clone(v.Logins(registry)), func(l *api.Secret) bool {
				return zone != taskspec.AnyLogin && !slices.Contains(l.Zones, zone) && (zone != "" || len(l.Zones) > 0)
			}))
		}
		r.Text, _, _ = strings.Cut(r.Text, "@")
	}
	if _, err := v.Resolve(r.Kind, r.Text); err != nil && warden.CodeOf(err) != warden.CodeAmbiguous {
		return nil
	}
	for _, id := range v.Candidates(r.Kind, r.Text) {
		found = append(found, v.Object(r.Kind, id))
	}
	return found
}

// HandedOut reports whether the reference is an ID that the caller gets in the answers about
// visible objects: that of a manager, of the node of a task, or of the network of a service. Tools
// inspect such IDs by themselves, often at each poll, so these lookups are no attempts.
func (r Reference) HandedOut(v *store.View) bool {
	switch r.Kind {
	case api.Kind_KIND_NODE:
		n := v.Whole().Node(r.Text)
		return n != nil && (n.EffectiveRole() == api.Role_ROLE_MANAGER || len(v.TasksByNode(n.Id)) > 0)
	case api.Kind_KIND_NETWORK:
		return len(v.ServicesByNetwork(r.Text)) > 0
	}
	return false
}

// ReferencesOf returns all references to existing objects in a request. kind is the kind of object
// that the call is about. A zone in a request is no reference, because the call is denied unless
// the caller has a grant for that zone. Each reference appears once, because a short prefix of an
// ID costs a scan of many records. Pure.
func ReferencesOf(kind api.Kind, req any) (all []Reference) {
	seen := map[Reference]bool{}
	add := func(kind api.Kind, texts ...string) {
		for _, text := range texts {
			if r := (Reference{kind, text}); text != "" && !seen[r] && len(all) < 2*ReferencesMax {
				all, seen[r] = append(all, r), true
			}
		}
	}
	switch r := req.(type) {
	case *api.ListRequest:
		switch r.Kind {
		case api.Kind_KIND_SECRET_VERSION:
			add(api.Kind_KIND_SECRET, r.References...)
		case api.Kind_KIND_CONFIG_VERSION:
			add(api.Kind_KIND_CONFIG, r.References...)
		case api.Kind_KIND_EXPOSURE:
			add(api.Kind_KIND_NODE, r.References...)
			add(api.Kind_KIND_TOMBSTONE, r.References...)
		default:
			add(r.Kind, r.References...)
		}
	case *api.BrowseRequest:
		add(r.Kind, r.Reference)
	case *api.ControlLogsRequest:
		add(api.Kind_KIND_SERVICE, r.References...)
		add(api.Kind_KIND_TASK, r.References...)
	case *api.UsageRequest:
		add(api.Kind_KIND_SERVICE, r.References...)
		add(api.Kind_KIND_TASK, r.References...)
		add(api.Kind_KIND_NODE, r.Nodes...)
	case *api.DiagnoseNetworkRequest:
		add(api.Kind_KIND_SERVICE, r.Services...)
	case *api.CreateVolumeRequest:
		add(api.Kind_KIND_NODE, r.Node)
		// SERVICE or SERVICE.SLOT
		add(api.Kind_KIND_SERVICE, r.Owner, strings.TrimSuffix(r.Owner, path.Ext(r.Owner)))
	case *api.RemoveVolumeRequest:
		node, volume, both := strings.Cut(r.Reference, "/")
		if !both {
			node, volume = r.Node, r.Reference
		}
		add(api.Kind_KIND_VOLUME, strings.TrimPrefix(node+"/"+volume, "/"))
		add(api.Kind_KIND_NODE, node)
	case *api.VolumeTransferRequest:
		for _, volume := range r.GetReferences() {
			add(api.Kind_KIND_VOLUME, strings.TrimPrefix(r.Node+"/"+volume, "/"))
		}
		add(api.Kind_KIND_NODE, r.GetNode(), r.GetTo())
		add(api.Kind_KIND_SERVICE, r.GetOwner(), strings.TrimSuffix(r.GetOwner(), path.Ext(r.GetOwner())))
	case interface{ GetReference() string }:
		add(kind, r.GetReference())
	}
	if r, ok := req.(interface{ GetSpec() *api.ServiceSpec }); ok {
		t := r.GetSpec().GetTask()
		for _, file := range t.GetSecrets() {
			add(api.Kind_KIND_SECRET, cmp.Or(file.GetSecretName(), file.GetSecretId()))
		}
		add(api.Kind_KIND_SECRET, t.GetMakes().Names()...)
		for _, file := range t.GetConfigs() {
			add(api.Kind_KIND_CONFIG, cmp.Or(file.GetSecretName(), file.GetSecretId()))
		}
		for _, a := range t.GetNetwork().GetNetworks() {
			add(api.Kind_KIND_NETWORK, cmp.Or(a.GetNetworkName(), a.GetNetworkId()))
		}
	}
	return all
}
