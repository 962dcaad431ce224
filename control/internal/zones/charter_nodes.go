package zones

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/guarded"
	"warden/control/internal/nodes"
	"warden/control/internal/report"
	"warden/guard"
	"warden/internal/clients/finding"
	"warden/policy"
	"warden/store"
)

const (
	AttestsAtOnce = 32
	AttestFor     = 10 * time.Second // for one node
	// refusalShownFor is how long `status` shows the last refusal of a guarded node.
	refusalShownFor = time.Hour
)

// VerifyZone passes on the signed statement of each node of a guarded zone.
func VerifyZone(ctx context.Context, s *core.Call, r *api.VerifyZoneRequest, send func(*api.VerifyZoneReply) error) error {
	const op = "verifying a zone"
	v, err := guardedZone(ctx, s, op, policy.View, r.Zone)
	switch {
	case err != nil:
		return err
	case len(r.Nonce) != guard.NonceBytes:
		return warden.Errorf(warden.CodeInvalid, op, "the nonce must have %d bytes", guard.NonceBytes)
	case s.Attest == nil:
		return core.ErrNoRelay
	}
	if v.Held() { // `zone push` asks right after the approvals.
		nodes.AwaitApproved(ctx, s)
	}
	var sending sync.Mutex
	asking, ctx := errgroup.WithContext(ctx)
	asking.SetLimit(AttestsAtOnce)
	for _, n := range v.Nodes() {
		if n.Zone != r.Zone {
			continue
		}
		asking.Go(func() error { // ends within AttestFor, once the caller reads
			ctx, cancel := context.WithTimeout(ctx, AttestFor)
			defer cancel()
			statement, err := s.Attest(ctx, n.Id, &api.AttestRequest{Nonce: r.Nonce})
			reply := &api.VerifyZoneReply{NodeId: n.Id, Hostname: n.Hostname, Statement: statement}
			if err != nil {
				reply.Error = err.Error()
			}
			sending.Lock()
			defer sending.Unlock()
			return send(reply)
		})
	}
	return asking.Wait()
}

// ReportGuard adds what a node of a guarded zone has reported.
func ReportGuard(r report.Status, v *store.View, n *api.Node, now time.Time) {
	said := n.GetDescription().GetGuard()
	if guarded.FirstGuarded(v, n.Zone) == "" {
		return
	}
	if said.GetTrouble() != "" {
		r.Add(finding.GuardTrouble, n, said.Trouble)
	}
	if at := time.Unix(0, said.GetRefusedNs()); said.GetRefusal() != "" && now.Sub(at) < refusalShownFor {
		r.Add(finding.GuardRefused, n, warden.FormatTime(at), said.Refusal).About[finding.Zone] = n.Zone
	}
}
