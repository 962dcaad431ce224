package describe

import (
	"slices"

	"warden/api"
)

// EgressChanges adds the entries that a zone's egress list has gained and lost. A record leaves out
// the other entries, because a list can have thousands. Either zone may be nil.
func (f *Facts) EgressChanges(old, next *api.Zone, version uint32) {
	was, is := old.GetTaskPolicy().At(version).GetEgressAllowed(), next.GetTaskPolicy().At(version).GetEgressAllowed()
	f.Add("egress_added", without(is, was)...)
	f.Add("egress_removed", without(was, is)...)
}

// without returns the entries that the sorted list others lacks.
func without(entries, others []string) []string {
	return slices.DeleteFunc(slices.Clone(entries), func(entry string) bool {
		_, found := slices.BinarySearch(others, entry)
		return found
	})
}
