package secrets

import (
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/guarded"
	"warden/control/internal/lookup"
	"warden/store"
)

// versionToPrune returns the version that must go before a secret or config gets another one, or
// nil if there is room. It chooses the oldest version that no task, service, rollback or charter
// needs. Errors: CodeTooLarge if there is no such version.
func versionToPrune(guards guarded.Checker, v *store.View, op string, of *api.Secret) (*api.SecretVersion, error) {
	v = v.Whole() // A service that the caller cannot see keeps its version too.
	count := len(v.SecretVersions(of.Id))
	if count < warden.SecretVersionsMax {
		return nil, nil
	}
	for _, version := range UnusedVersions(v, of, RollbackVersions(v)) {
		switch err := guards.CheckGuardedRemoval(v, store.Wrap(version)); warden.CodeOf(err) {
		case "":
			return version, nil
		case warden.CodeDenied: // The charter lists the version.
		default:
			return nil, warden.Wrap(op, err)
		}
	}
	return nil, warden.Hint(warden.Errorf(warden.CodeTooLarge, op, "it has %d versions, and cannot have more: all of them are in use", count),
		FreeVersions(of))
}

// FreeVersions says how to make room in a secret or config whose versions are all in use.
func FreeVersions(of *api.Secret) string {
	return fmt.Sprintf("`wardenctl %[1]s inspect %[2]s` shows the users: update the services that pin old versions, "+
		"or destroy a version that a rollback needs with `wardenctl %[1]s rm %[2]s@N`", lookup.NounOf(of), of.Name)
}

// UnusedVersions returns the versions that are not current and that no task, service or rollback
// needs, oldest first. rollbacks is the result of RollbackVersions.
func UnusedVersions(v *store.View, of *api.Secret, rollbacks map[string]bool) []*api.SecretVersion {
	used := map[uint64]bool{}
	for _, u := range SecretUses(v, []*api.Secret{of}) {
		used[u.Version] = u.Current || u.Tasks > 0 || len(u.Services) > 0
	}
	return slices.DeleteFunc(v.SecretVersions(of.Id), func(sv *api.SecretVersion) bool { return used[sv.Version] || rollbacks[sv.Id] })
}

// RollbackVersions returns the IDs of the versions to which services would roll back. It reads all
// services, because an earlier spec may name a secret or config that the present spec lacks.
func RollbackVersions(v *store.View) map[string]bool {
	ids := map[string]bool{}
	for _, sv := range v.Services() {
		for _, p := range []*api.PreviousSpec{sv.GetPrevious(), sv.Fallback()} {
			versions := p.GetSecretVersions()
			for i, r := range p.GetSpec().GetTask().Files() {
				if i < len(versions) {
					ids[store.SecretVersionID(r.SecretId, versions[i])] = true
				}
			}
		}
	}
	return ids
}

// removedVersion returns the number of the version that a call planned to prune, or 0 if v still
// has that version. A repeated call plans again, but its command has no effect.
func removedVersion(v *store.View, planned *api.SecretVersion) uint64 {
	if planned == nil || v.FileVersion(planned.SecretId, planned.Version) != nil {
		return 0
	}
	return planned.Version
}
