package restore

import (
	"cmp"
	"fmt"
	"slices"

	"warden/api"
	"warden/store"
)

// removable lists the kinds whose removals are repeated, apart from nodes. Volumes are not among
// them, because only a node can say whether it has a volume's data.
var removable = []api.Kind{
	api.Kind_KIND_OPERATOR, api.Kind_KIND_SERVICE, api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG, api.Kind_KIND_SECRET_VERSION,
	api.Kind_KIND_CONFIG_VERSION, api.Kind_KIND_NETWORK, api.Kind_KIND_ZONE,
}

// repeatRemovals removes the objects that the export shows as removed, in the order of the log. A
// removal that the rules refuse is reported as lost.
//
// An object stays if another one has taken its name, because the old service or secret is closer to
// the lost one than nothing is. That does not apply to operators, whose name may have gone to
// another person.
func (r *restorer) repeatRemovals() error {
	var removed []*fate
	taken := map[string]bool{}
	for _, f := range r.Later.order {
		if !f.removed {
			taken[f.String()] = true
		} else if slices.Contains(removable, f.Kind) {
			removed = append(removed, f)
		}
	}
	slices.SortStableFunc(removed, func(a, b *fate) int { return cmp.Compare(a.number, b.number) })
	for _, f := range removed {
		_, record := store.Unwrap(r.seed.View().Object(f.Kind, f.ID))
		if record == nil || taken[f.String()] && f.Kind != api.Kind_KIND_OPERATOR || r.wentWithItsFile(record) {
			continue
		}
		if err := r.seed.Apply("remove "+store.Noun(f.Kind), store.Delete(record)); err != nil {
			r.Lost = append(r.Lost, fmt.Sprintf("%s was removed, but is back: %v", f, err))
		} else {
			r.Repeated = append(r.Repeated, "removed "+f.String())
		}
	}
	return nil
}

// wentWithItsFile reports whether the record is a version of a secret or config that was removed as
// a whole.
func (r *restorer) wentWithItsFile(record store.Record) bool {
	version, _ := record.(*api.SecretVersion)
	f := cmp.Or(r.Later.of(api.Kind_KIND_SECRET, version.GetSecretId()), r.Later.of(api.Kind_KIND_CONFIG, version.GetSecretId()))
	return f != nil && f.removed
}

// String names the object, such as "service web".
func (f *fate) String() string {
	if version := f.value("secret_version"); version != "" {
		return store.Noun(f.Kind) + " " + f.name + "@" + version
	}
	return store.Noun(f.Kind) + " " + cmp.Or(f.name, f.ID)
}
