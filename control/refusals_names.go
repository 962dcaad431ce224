package control

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/pasted"
	"warden/store"
)

// This file decides how the record of a refusal names its object. No rule has checked what the
// caller typed, and people paste a password or a token where a name belongs.

// withheld replaces a text that a caller typed and that may be a secret.
const withheld = "[withheld]"

// named describes the object that the request names. The description never reaches the caller.
func (s *call) named(kind api.Kind, req any) *api.AuditObject {
	o := &api.AuditObject{Kind: kind, Name: resourceOf(req)}
	v := s.view().Whole()
	_, existing := req.(interface{ GetReference() string })
	found := reference{kind, o.Name}.objects(v)
	switch {
	case existing && len(found) == 1:
		o = describeStored(found[0])
	case o.Name == "", len(found) > 0:
	case existing, !fitsNew(kind, req, o.Name):
		o.Name = withheld
	}
	if zone := zoneOf(req); v.Zone(zone) != nil && !slices.Contains(o.Zones, zone) {
		o.Zones = append(slices.Clone(o.Zones), zone)
	}
	return o
}

var (
	hostPattern = regexp.MustCompile(`^[0-9a-z-]+(\.[0-9a-z-]+)*(\.[a-z]+|:[0-9]+)$`)
	// longWord finds the words that are long enough to be a random value.
	longWord = regexp.MustCompile(`[0-9A-Za-z]{16,}`)
)

// fitsNew reports whether a record may hold the name that the request has for a new object. The
// name of a secret or config never fits, because it may be a value that the caller has pasted in
// place of the name.
func fitsNew(kind api.Kind, req any, name string) bool {
	random := func(word string) bool {
		return strings.ContainsAny(word, "0123456789") || word != strings.ToLower(word)
	}
	if pasted.Redact(name) != name || slices.ContainsFunc(longWord.FindAllString(name, -1), random) {
		return false
	}
	if _, login := req.(*api.LogInRequest); login {
		return len(name) <= warden.NameMax && hostPattern.MatchString(name)
	}
	return kind != api.Kind_KIND_SECRET && kind != api.Kind_KIND_CONFIG && warden.CheckNameAnyCase("object", name) == nil
}

// describeStored returns the kind, the ID, the name and the zones of a stored object.
func describeStored(stored *api.Object) *api.AuditObject {
	kind, record := store.Unwrap(stored)
	o := &api.AuditObject{Kind: kind, Id: record.GetId(), Name: cmp.Or(nameOf(stored), stored.GetNode().GetHostname(),
		stored.GetTombstone().GetHostname(), stored.GetTask().GetServiceName(), stored.GetVolume().GetName())}
	switch r := record.(type) {
	case *api.Service:
		o.Zones = []string{r.GetSpec().GetTask().GetZone()}
	case *api.Task:
		o.Zones = []string{r.GetSpec().GetZone()}
	case *api.Zone:
		o.Zones = []string{r.GetName()}
	case interface{ GetZones() []string }:
		o.Zones = r.GetZones()
	case interface{ GetZone() string }:
		if r.GetZone() != "" {
			o.Zones = []string{r.GetZone()}
		}
	}
	return o
}
