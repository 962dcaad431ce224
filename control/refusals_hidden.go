package control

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

// This file records the attempts on objects that are hidden from an operator. Most clients look an
// object up before they act on it, so the lookup is often the only call that the manager gets.

// recordHidden queues a note if the request names hidden objects, and the call has ended with err
// because of that.
func (s *call) recordHidden(a attempted, req any, err error) {
	if !s.limited() {
		return
	}
	code := warden.CodeOf(err)
	if _, ok := req.(*api.BrowseRequest); ok { // Browse answers with an empty list instead.
		code = warden.CodeNotFound
	}
	var references []reference
	switch code {
	case warden.CodeNotFound:
		references = referencesOf(a.kind, req)
	case warden.CodeExists:
		references = []reference{{a.kind, resourceOf(req)}}
	}
	if lookup, ok := req.(interface{ GetPurpose() *api.Purpose }); ok {
		if lookup.GetPurpose().GetIncidental() {
			return
		}
		if a.action = attemptAt(lookup.GetPurpose().GetMethod()).action; a.action == "" {
			v := s.view()
			a.action, references = "inspect", slices.DeleteFunc(references, func(r reference) bool { return r.handedOut(v) })
		}
	}
	if objects := s.hidden(references); len(objects) > 0 {
		s.Note(s.actor, &api.AuditNote{Action: a.action, Code: string(code), Objects: objects})
	}
}

// hidden describes the objects that the references name and that the caller may not view. It skips
// a reference that also names a visible object.
func (s *call) hidden(references []reference) (objects []*api.AuditObject) {
	v := s.view()
	for _, r := range references {
		if len(r.objects(v)) > 0 {
			continue
		}
		for _, stored := range r.objects(v.Whole()) {
			o := describeStored(stored)
			if len(objects) < noteObjectsMax && !slices.ContainsFunc(objects, func(b *api.AuditObject) bool { return b.Id == o.Id }) {
				objects = append(objects, o)
			}
		}
	}
	return objects
}

// reference is a text with which a request names an object of a kind.
type reference struct {
	kind api.Kind
	text string
}

// objects returns the objects of v that the reference names.
func (r reference) objects(v *store.View) (found []*api.Object) {
	switch r.kind {
	case api.Kind_KIND_VOLUME:
		if volumes, err := volumesOf(v, r.text, ""); err == nil {
			return wrap(volumes)
		}
	case api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG:
		if registry, zone, ok := taskspec.ParseLoginReference(r.text); ok && r.kind == api.Kind_KIND_SECRET {
			return wrap(slices.DeleteFunc(slices.Clone(v.Logins(registry)), func(l *api.Secret) bool {
				return zone != taskspec.AnyLogin && !slices.Contains(l.Zones, zone) && (zone != "" || len(l.Zones) > 0)
			}))
		}
		r.text, _, _ = strings.Cut(r.text, "@")
	}
	if _, err := v.Resolve(r.kind, r.text); err != nil && warden.CodeOf(err) != warden.CodeAmbiguous {
		return nil
	}
	for _, id := range v.Candidates(r.kind, r.text) {
		found = append(found, v.Object(r.kind, id))
	}
	return found
}

// handedOut reports whether the reference is an ID that the caller gets in the answers about
// visible objects: that of a manager, of the node of a task, or of the network of a service. Tools
// inspect such IDs by themselves, often at each poll, so these lookups are no attempts.
func (r reference) handedOut(v *store.View) bool {
	switch r.kind {
	case api.Kind_KIND_NODE:
		n := v.Whole().Node(r.text)
		return n != nil && (n.EffectiveRole() == api.Role_ROLE_MANAGER || len(v.TasksByNode(n.Id)) > 0)
	case api.Kind_KIND_NETWORK:
		return len(v.ServicesByNetwork(r.text)) > 0
	}
	return false
}

// referencesOf returns all references to existing objects in a request. kind is the kind of object
// that the call is about. A zone in a request is no reference, because the call is denied unless
// the caller has a grant for that zone. Each reference appears once, because a short prefix of an
// ID costs a scan of many records. Pure.
func referencesOf(kind api.Kind, req any) (all []reference) {
	seen := map[reference]bool{}
	add := func(kind api.Kind, texts ...string) {
		for _, text := range texts {
			if r := (reference{kind, text}); text != "" && !seen[r] && len(all) < 2*referencesMax {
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
	case interface{ GetReference() string }:
		add(kind, r.GetReference())
	}
	if r, ok := req.(interface{ GetSpec() *api.ServiceSpec }); ok {
		t := r.GetSpec().GetTask()
		for _, file := range t.GetSecrets() {
			add(api.Kind_KIND_SECRET, cmp.Or(file.GetSecretName(), file.GetSecretId()))
		}
		for _, file := range t.GetConfigs() {
			add(api.Kind_KIND_CONFIG, cmp.Or(file.GetSecretName(), file.GetSecretId()))
		}
		for _, a := range t.GetNetwork().GetNetworks() {
			add(api.Kind_KIND_NETWORK, cmp.Or(a.GetNetworkName(), a.GetNetworkId()))
		}
	}
	return all
}
