package control

import (
	"cmp"
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/store"
)

// listExposures puts the exposures of a removed worker into the reply.
//
// A node keeps one exposure for each name that it ever had, so deploys that give each value a new
// name add exposures without end. The reply must still fit into a message, so it has at most
// warden.SecretsMax exposures whose names no secret has.
func listExposures(reply *api.RemoveNodeReply, v *store.View, all []*api.Exposure) {
	isPast := func(e *api.Exposure) bool { return e.Registry == "" && v.SecretByName(e.SecretName) == nil }
	past := slices.DeleteFunc(slices.Clone(all), func(e *api.Exposure) bool { return !isPast(e) })
	if n := len(past) - warden.SecretsMax; n > 0 {
		slices.SortFunc(past, func(a, b *api.Exposure) int { return cmp.Compare(a.LastNs, b.LastNs) })
		all = exposures(slices.DeleteFunc(slices.Clone(all), isPast), past[n:])
		reply.Todo = append(reply.Todo, fmt.Sprintf("the list leaves out the %d oldest versions of removed secrets that the node had: "+
			"`wardenctl audit ls --object %s` shows those that the audit log still has", n, past[0].NodeId))
	}
	reply.Exposures, reply.OlderExposures = fitting(all, exposuresBytesMax)
}
