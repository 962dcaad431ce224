package nodes

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/control/internal/core"
	"warden/internal/keys/fingerprint/upkeep"
	"warden/store"
)

// takeFingerprints lets the cluster recognise the stolen values, before the caller replaces or
// removes them. It also finds the versions that repeat such a value, so it precedes the lists.
func takeFingerprints(ctx context.Context, s *core.Call, reply *api.RemoveNodeReply) {
	if err := upkeep.Run(ctx, s.Store, store.System("fingerprints", s.NodeID)); err != nil {
		reply.Todo = append(reply.Todo, "wait a minute before you deploy a stack or remove a stolen version, "+
			"because the cluster cannot recognise the stolen values yet: "+err.Error())
	}
}

// listExposures puts the exposures of a removed node into the reply.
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

// listManagersSecrets puts the secret versions that a removed manager knew into the reply. If the
// theft is noticed late, the list leaves out the versions that were stored after the removal.
// `node rm --rotate --generate` would otherwise overwrite these safe values with random ones. The
// list of a compromised manager also has removed secrets.
func listManagersSecrets(reply *api.RemoveNodeReply, v *store.View, t *api.Tombstone) {
	all := allSecrets(v, t.Id)
	known := slices.DeleteFunc(slices.Clone(all), func(e *api.Exposure) bool {
		return markedLate(t) && !v.Had(t, v.SecretVersion(e.SecretId, e.Version))
	})
	var removed []*api.Exposure
	for _, e := range v.ExposuresByNode(t.Id) {
		if t.Compromised && v.SecretVersion(e.SecretId, e.Version) == nil {
			removed = append(removed, e)
		}
	}
	listExposures(reply, v, slices.Concat(known, removed))
	if reply.AllSecrets = len(known) == len(all); reply.AllSecrets {
		return
	}
	reply.Todo = slices.DeleteFunc(reply.Todo, func(step string) bool { return step == reply.SecretsTodo })
	reply.SecretsTodo = "rotate each listed secret with `wardenctl secret rotate`, unless its current version is newer than the listed ones"
	reply.Todo = append(reply.Todo, reply.SecretsTodo, clusterhealth.AboutIncomplete+"the manager knew every value outside guarded zones until "+
		removalTime(t)+". Also rotate each later value that equals a deleted one. "+
		"If the attacker has kept access to the cluster, rotate all values")
}
