package nodes

import (
	"context"
	"fmt"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/identity"
)

// afterIdentities starts the rotation of the workload CA if the removed node calls for one, and
// tells the operator. The leader would start the rotation by itself a moment later.
func afterIdentities(ctx context.Context, s *core.Call, reply *api.RemoveNodeReply) {
	v := s.Store.View()
	if v.Cluster().GetWorkloadCa() == nil || !identity.Exposes(v.Tombstone(reply.Id)) || s.TendWorkloadCA == nil {
		return
	}
	if err := s.TendWorkloadCA(ctx); err != nil {
		reply.Todo = append(reply.Todo,
			"check with `wardenctl identity status` that the workload CA is being replaced: the leader keeps trying after this error: "+err.Error())
	} else if w := s.Store.View().Cluster().GetWorkloadCa(); Slowed(w, v.Tombstone(reply.Id)) {
		reply.Todo = append(reply.Todo, fmt.Sprintf("ask an admin to run `wardenctl identity rotate --compromised`: "+
			"your removals have started %d urgent replacements of the workload CA within %s, "+
			"so this one has an overlap, during which the node's SVIDs stay valid", identity.UrgentShare, warden.FormatSpan(identity.UrgentPeriod)))
	} else if overlap := time.Duration(w.GetRotation().GetOverlapNs()); overlap > 0 {
		reply.Done = append(reply.Done,
			"began to replace the workload CA, whose key the node knows. The old CA stays trusted for "+warden.FormatSpan(overlap)+
				"; `wardenctl identity rotate --overlap 0` removes the old CA sooner, "+
				"but leaves no time to find the programs that ignore the new bundle")
	} else {
		reply.Done = append(reply.Done,
			"began to replace the workload CA without an overlap. "+
				"The old CA stays in the bundle until `wardenctl identity status` shows that the rotation has ended")
	}
	reply.Todo = append(reply.Todo,
		"run `wardenctl identity restart` when the rotation of the workload CA has ended: "+
			"a program that reads its bundle only once still trusts the old CA",
		"give the output of `wardenctl identity bundle` to every outside program that trusts the cluster's tasks, "+
			"now and again when the rotation has ended. "+
			"Each host with a certificate from `wardenctl identity issue` needs a new one")
	if len(v.Cluster().GetWorkloadCa().TokenKeys()) > 0 {
		reply.Todo = append(reply.Todo,
			"replace each copy of the tokens' keys with the files of `wardenctl identity publish`, now and again when the rotation has ended")
	}
}

// Slowed reports whether the removal has exceeded its maintainer's share of urgent rotations. The
// rotation for such a removal has an overlap, or waits for the end of another rotation.
func Slowed(w *api.WorkloadCA, t *api.Tombstone) bool {
	return t.GetMaintainer() != "" && identity.Exposes(t) && (w.GetRotation().GetSlowed() || t.GetMeta().GetIndex() > w.GetRemovalsIndex())
}
