package guarded

import (
	"slices"

	"warden/api"
	"warden/control/internal/lookup"
	"warden/guard"
	"warden/store"
)

// After a restore, a charter may list the name of a record for an object that was created later.
// `zone push` then removes the record, together with the services that use it, and creates both
// again. The functions in this file recognise such records.

// Superseded reports whether the charter lists another secret or config under the record's name.
func Superseded(v *store.View, c *guard.Charter, of *api.Secret) bool {
	other, _ := c.Supersedes(of, func(line *api.ValueLine) (bool, error) {
		stored := v.FileVersion(of.Id, line.Version)
		if stored == nil {
			return false, nil
		}
		// A value that does not open is not the listed one.
		value, _ := lookup.StoredValue(v, stored)
		return guard.Sum(value) != guard.HashOf(line.Hash), nil
	})
	return other
}

// Obsolete reports whether no update can give a listed service its newest order.
func Obsolete(v *store.View, c *guard.Charter, s *api.Service) bool {
	order, t := c.Orders(s.Spec.Name)[0].Spec, s.Spec.Task
	return order != nil && order.Mode.Word() != s.Spec.Mode.Word() ||
		slices.ContainsFunc(t.Files(), func(r *api.SecretReference) bool { return Superseded(v, c, v.File(r.SecretId)) }) ||
		slices.ContainsFunc(t.NetworkIDs(), func(id string) bool {
			n := v.Network(id)
			return c.Network(n.GetName()) != nil && !c.ListsNetwork(n)
		})
}
