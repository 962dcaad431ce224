package describe

import (
	"slices"

	"warden"
	"warden/api"
	"warden/internal/lazy"
)

// pastedKey matches the tokens, keys and shares of Warden, age and Docker Swarm. It repeats
// pasted.SecretPrefix, because a change of this pattern needs a new apply version.
var pastedKey = lazy.Regexp(`(?i)(?:WDNTKN|WDNINV|WDNKEY|WDNSHR|AGE-SECRET-KEY(?:-PQ)?|SWMTKN|SWMKEY)-\d[-+/\w]*`)

// hasPastedKey tries the slow pattern only if a digit follows a dash, because every record passes
// here.
func hasPastedKey(s string) bool {
	for i := len("WDNKEY"); i+1 < len(s); i++ {
		if s[i] == '-' && s[i+1]-'0' <= 9 {
			return pastedKey().MatchString(s)
		}
	}
	return false
}

// WithoutKeys replaces each token or key in the texts that people choose, such as the name of an
// object or a variable. It changes copies, because a record shares its lists with the state.
func WithoutKeys(records []*api.AuditRecord, version uint32) []*api.AuditRecord {
	if version < warden.WithholdVersion {
		return records
	}
	inField := func(f *api.AuditField) bool { return slices.ContainsFunc(f.GetValues(), hasPastedKey) }
	inObject := func(o *api.AuditObject) bool {
		return hasPastedKey(o.GetName()) || slices.ContainsFunc(o.GetZones(), hasPastedKey) || slices.ContainsFunc(o.GetFields(), inField)
	}
	withhold := func(s string) string { return pastedKey().ReplaceAllLiteralString(s, "[withheld]") }
	withholdAll := func(texts []string) {
		for i, s := range texts {
			texts[i] = withhold(s)
		}
	}
	for i, r := range records {
		if !hasPastedKey(r.GetRequestId()) && !slices.ContainsFunc(r.GetObjects(), inObject) {
			continue
		}
		r = api.Clone(r)
		records[i], r.RequestId = r, withhold(r.RequestId)
		for _, o := range r.Objects {
			o.Name = withhold(o.Name)
			withholdAll(o.Zones)
			for _, f := range o.Fields {
				withholdAll(f.Values)
			}
		}
	}
	return records
}
