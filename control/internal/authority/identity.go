package authority

import (
	"bytes"
	"context"
	"crypto/x509"
	"slices"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/identity"
	"warden/store"
)

// RotateIdentity takes the first step of a rotation, and the leader takes the others. In a cluster
// without a workload CA, RotateIdentity creates the first one.
func RotateIdentity(ctx context.Context, s *core.Call, r *api.RotateIdentityRequest) (*api.ChangeReply, error) {
	const op = "rotating the workload CA"
	overlap := time.Duration(r.GetOverlapNs())
	switch {
	case r.Compromised && overlap != 0:
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "a compromised CA is replaced without an overlap"), "leave out --overlap")
	case r.OverlapNs == nil && !r.Compromised:
		overlap = warden.IdentityOverlap
	}
	reply, err := changeWorkloadCA(ctx, s, op, func(c *api.Cluster, index uint64) error {
		rotation := &api.IdentityRotation{Reason: "requested by " + s.Actor.Kind + " " + warden.Clip(s.Actor.Name),
			OverlapNs: int64(overlap), Compromised: r.Compromised}
		return identity.Rotate(c, rotation, index, time.Now())
	})
	if err == nil && overlap > 0 && s.Seen().Cluster().GetWorkloadCa().GetRotation().GetCompromised() {
		reply.Warnings = append(reply.Warnings, "this rotation has no overlap, because a compromised CA is still in the bundle")
	}
	return reply, err
}

// issuing is held across IssueIdentity, whose concurrent calls would all conflict.
type issuing struct{ sync.Mutex }

// IssueIdentity signs a certificate for an outside host, and returns the certificate only if the
// committed state has its serial. The state does not keep the certificate itself, so a repeated
// call gets CodeConflict.
func IssueIdentity(ctx context.Context, s *core.Call, r *api.IssueIdentityRequest) (*api.IssueIdentityReply, error) {
	const op = "issuing the certificate"
	core.Kept[issuing](s).Lock()
	defer core.Kept[issuing](s).Unlock()
	var der []byte
	reply, err := changeWorkloadCA(ctx, s, op, func(c *api.Cluster, index uint64) (err error) {
		der, err = identity.IssueExternal(c, r, index, time.Now())
		return err
	})
	if err != nil {
		return nil, err
	}
	w := s.Seen().Cluster().GetWorkloadCa()
	if !hasRecord(w, der) {
		return nil, warden.Hint(warden.Errorf(warden.CodeConflict, op,
			"this request was applied at index %d, and the cluster keeps no copy of its certificate", reply.Index),
			"to get another certificate, run the command again with a new request ID or without one")
	}
	issued := &api.IssueIdentityReply{Cert: der, Index: reply.Index}
	if len(w.GetNextCert()) > 0 {
		issued.Warnings = []string{"a rotation is under way, and the next CA has signed this certificate: " +
			"give the host and its outside peers the present output of `wardenctl identity bundle`"}
	}
	return issued, nil
}

// hasRecord reports whether der is the recorded certificate of an outside host.
func hasRecord(w *api.WorkloadCA, der []byte) bool {
	cert, err := x509.ParseCertificate(der)
	return err == nil && slices.ContainsFunc(w.GetExternals(), func(e *api.ExternalIdentity) bool {
		return bytes.Equal(e.Serial, cert.SerialNumber.Bytes())
	})
}

// changeWorkloadCA is like cluster.Change, but plan also gets the index of the view that c comes
// from. plan does not run if the request is known to have had its effect.
func changeWorkloadCA(ctx context.Context, s *core.Call, op string,
	plan func(c *api.Cluster, index uint64) error) (*api.ChangeReply, error) {
	return s.Commit(ctx, func(v *store.View) (core.Change, error) {
		c := api.Clone(v.Cluster())
		ch := core.Change{Kind: api.Kind_KIND_CLUSTER, ID: c.Id, Action: s.Rule.Action}
		if s.Request.Effect(v) != nil {
			ch.Already = c.Meta
		} else if err := plan(c, v.Index()); err != nil {
			return ch, warden.Wrap(op, err)
		}
		ch.Ops = []*api.Operation{store.Put(c, c.Meta.Version)}
		return ch, nil
	})
}
