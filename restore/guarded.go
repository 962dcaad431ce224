package restore

import (
	"cmp"
	"slices"

	"warden/api"
)

// GuardedZone is a zone whose signed changes since the backup only a signer can bring back.
type GuardedZone struct {
	Name string
	// Replaced is true if the owners have started a new chain since the backup.
	Replaced bool
}

// Push returns the command that brings the zone's changes back.
func (z GuardedZone) Push() string {
	if z.Replaced {
		return "wardenctl zone push --replace " + z.Name
	}
	return "wardenctl zone push " + z.Name
}

// listGuarded lists the zones that are guarded in the restored state or at the end of the export.
func (r *restorer) listGuarded() {
	v := r.seed.View()
	replaced := map[string]bool{} // by name
	for _, z := range v.Zones() {
		if z.Guard != nil {
			replaced[z.Name] = false
		}
	}
	for _, f := range r.Later.order {
		if f.Kind == api.Kind_KIND_ZONE && !f.removed && f.value("charter_pin") != "" {
			// The zone may also have been removed, and guarded again under its name.
			stored := v.Zone(f.name)
			replaced[f.name] = stored.GetGuard() != nil && (f.rechained || stored.Id != f.ID)
		}
	}
	for name, anew := range replaced {
		r.Guarded = append(r.Guarded, GuardedZone{name, anew})
	}
	slices.SortFunc(r.Guarded, func(a, b GuardedZone) int { return cmp.Compare(a.Name, b.Name) })
}

// pushFor returns the quoted command that pushes the guarded zone to which the object belongs, or
// "". The charter does not list operators and registry logins.
func (r *restorer) pushFor(f *fate) string {
	zones := f.zones
	if f.Kind == api.Kind_KIND_ZONE {
		zones = []string{f.name}
	}
	if len(zones) != 1 || f.Kind == api.Kind_KIND_OPERATOR || f.value("registry") != "" {
		return ""
	}
	if i := slices.IndexFunc(r.Guarded, func(z GuardedZone) bool { return z.Name == zones[0] }); i >= 0 {
		return "`" + r.Guarded[i].Push() + "`"
	}
	return ""
}
