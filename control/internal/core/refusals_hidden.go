package core

import (
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/lookup"
)

// This file records the attempts on objects that are hidden from an operator. Most clients look an
// object up before they act on it, so the lookup is often the only call that the manager gets.

// recordHidden queues a note if the request names hidden objects, and the call has ended with err
// because of that.
func (s *Call) recordHidden(req any, err error) {
	if !s.Limited() {
		return
	}
	action, code := s.Rule.GetAction(), warden.CodeOf(err)
	if _, ok := req.(*api.BrowseRequest); ok { // Browse answers with an empty list instead.
		code = warden.CodeNotFound
	}
	var references []lookup.Reference
	switch code {
	case warden.CodeNotFound:
		references = lookup.ReferencesOf(s.Kind(), req)
	case warden.CodeExists:
		references = []lookup.Reference{{Kind: s.Kind(), Text: lookup.ResourceOf(req)}}
	}
	if asked, ok := req.(interface{ GetPurpose() *api.Purpose }); ok {
		if asked.GetPurpose().GetIncidental() {
			return
		}
		if action = RuleOf(asked.GetPurpose().GetMethod()).GetAction(); action == "" {
			v := s.Seen()
			action, references = "inspect", slices.DeleteFunc(references, func(r lookup.Reference) bool { return r.HandedOut(v) })
		}
	}
	if objects := s.Hidden(references); len(objects) > 0 {
		s.Note(s.Actor, &api.AuditNote{Action: action, Code: string(code), Objects: objects})
	}
}

// Hidden describes the objects that the references name and that the caller may not view. It skips
// a reference that also names a visible object.
func (s *Call) Hidden(references []lookup.Reference) (objects []*api.AuditObject) {
	v := s.Seen()
	for _, r := range references {
		if len(r.Objects(v)) > 0 {
			continue
		}
		for _, stored := range r.Objects(v.Whole()) {
			o := lookup.DescribeStored(stored)
			if len(objects) < noteObjectsMax && !slices.ContainsFunc(objects, func(b *api.AuditObject) bool { return b.Id == o.Id }) {
				objects = append(objects, o)
			}
		}
	}
	return objects
}
