package core

import (
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/control/internal/lookup"
	"warden/internal/lazy"
	"warden/internal/pasted"
)

// This file decides how the record of a refusal names its object. No rule has checked what the
// caller typed, and people paste a password or a token where a name belongs.

// withheld replaces a text that a caller typed and that may be a secret.
const withheld = "[withheld]"

// Named describes the object that the request names. The description never reaches the caller.
func (s *Call) Named(kind api.Kind, req any) *api.AuditObject {
	o := &api.AuditObject{Kind: kind, Name: lookup.ResourceOf(req)}
	v := s.Seen().Whole()
	_, existing := req.(interface{ GetReference() string })
	found := lookup.Reference{Kind: kind, Text: o.Name}.Objects(v)
	switch {
	case existing && len(found) == 1:
		o = lookup.DescribeStored(found[0])
	case o.Name == "", len(found) > 0:
	case existing, !fitsNew(kind, req, o.Name):
		o.Name = withheld
	}
	if zone := lookup.ZoneOf(req); v.Zone(zone) != nil && !slices.Contains(o.Zones, zone) {
		o.Zones = append(slices.Clone(o.Zones), zone)
	}
	return o
}

var (
	hostPattern = lazy.Regexp(`^[0-9a-z-]+(\.[0-9a-z-]+)*(\.[a-z]+|:[0-9]+)$`)
	// longWord finds the words that are long enough to be a random value.
	longWord = lazy.Regexp(`[0-9A-Za-z]{16,}`)
)

// fitsNew reports whether a record may hold the name that the request has for a new object. The
// name of a secret or config never fits, because it may be a value that the caller has pasted in
// place of the name.
func fitsNew(kind api.Kind, req any, name string) bool {
	random := func(word string) bool {
		return strings.ContainsAny(word, "0123456789") || word != strings.ToLower(word)
	}
	if pasted.Redact(name) != name || slices.ContainsFunc(longWord().FindAllString(name, -1), random) {
		return false
	}
	if _, login := req.(*api.LogInRequest); login {
		return len(name) <= warden.NameMax && hostPattern().MatchString(name)
	}
	return kind != api.Kind_KIND_SECRET && kind != api.Kind_KIND_CONFIG && warden.CheckNameAnyCase("object", name) == nil
}
