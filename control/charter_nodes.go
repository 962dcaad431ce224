package control

import (
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/policy"
	"warden/store"
)

const (
	attestsAtOnce = 32
	attestFor     = 10 * time.Second // for one node
	// refusalShownFor is how long `status` shows the last refusal of a guarded node.
	refusalShownFor = time.Hour
)

// verifyZone passes on the signed statement of each node of a guarded zone.
func (s *call) verifyZone(ctx context.Context, r *api.VerifyZoneRequest, send func(*api.VerifyZoneReply) error) error {
	const op = "verifying a zone"
	v, err := s.guardedZone(ctx, op, policy.View, r.Zone)
	switch {
	case err != nil:
		return err
	case len(r.Nonce) != guard.NonceBytes:
		return warden.Errorf(warden.CodeInvalid, op, "the nonce must have %d bytes", guard.NonceBytes)
	case s.cfg.Attest == nil:
		return warden.Errorf(warden.CodeUnsupported, op, "this manager cannot ask nodes")
	}
	if v.Held() { // `zone push` asks right after the approvals.
		s.awaitApproved(ctx)
	}
	var sending sync.Mutex
	asking, ctx := errgroup.WithContext(ctx)
	asking.SetLimit(attestsAtOnce)
	for _, n := range v.Nodes() {
		if n.Zone != r.Zone {
			continue
		}
		asking.Go(func() error { // ends within attestFor, once the caller reads
			ctx, cancel := context.WithTimeout(ctx, attestFor)
			defer cancel()
			statement, err := s.cfg.Attest(ctx, n.Id, &api.AttestRequest{Nonce: r.Nonce})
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

// guard adds what a node of a guarded zone has reported.
func (r report) guard(v *store.View, n *api.Node, now time.Time) {
	said := n.GetDescription().GetGuard()
	unwell := func(format string, args ...any) {
		r.Unwell = append(r.Unwell, fmt.Sprintf("%s (%s): ", n.Hostname, n.Id)+fmt.Sprintf(format, args...))
	}
	if firstGuarded(v, n.Zone) == "" {
		return
	}
	if said.GetTrouble() != "" {
		unwell("the guarded node starts no task: %s", said.Trouble)
	}
	if at := time.Unix(0, said.GetRefusedNs()); said.GetRefusal() != "" && now.Sub(at) < refusalShownFor {
		unwell("the guarded node refused a manager's request at %s: %s", warden.FormatTime(at), said.Refusal)
	}
}
