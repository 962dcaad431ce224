package control

import (
	"bytes"
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/identity"
	"warden/store"
)

// needsIdentities refuses a call unless all managers know the workload CA.
func needsIdentities(op string, c *api.Cluster) error {
	if c.GetApplyVersion() < warden.IdentityVersion {
		return upgradeFirst(op, "older managers have no workload CA")
	}
	return nil
}

// rotateIdentity takes the first step of a rotation, and the leader takes the others. In a cluster
// without a workload CA, rotateIdentity creates the first one.
func (s *call) rotateIdentity(ctx context.Context, r *api.RotateIdentityRequest) (*api.ChangeReply, error) {
	const op = "rotating the workload CA"
	overlap := time.Duration(r.GetOverlapNs())
	switch {
	case r.Compromised && overlap != 0:
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "a compromised CA is replaced without an overlap"), "leave out --overlap")
	case r.OverlapNs == nil && !r.Compromised:
		overlap = warden.IdentityOverlap
	}
	reply, err := s.changeWorkloadCA(ctx, op, "rotate workload CA", func(c *api.Cluster, index uint64) error {
		rotation := &api.IdentityRotation{Reason: "requested by " + s.actor.Kind + " " + warden.Clip(s.actor.Name), OverlapNs: int64(overlap), Compromised: r.Compromised}
		return identity.Rotate(c, rotation, index, time.Now())
	})
	if err == nil && overlap > 0 && s.view().Cluster().GetWorkloadCa().GetRotation().GetCompromised() {
		reply.Warnings = append(reply.Warnings, "this rotation has no overlap, because a compromised CA is still in the bundle")
	}
	return reply, err
}

// issueIdentity signs a certificate for an outside host, and returns the certificate only if the
// committed state has its serial. The state does not keep the certificate itself, so a repeated
// call gets CodeConflict.
func (s *call) issueIdentity(ctx context.Context, r *api.IssueIdentityRequest) (*api.IssueIdentityReply, error) {
	const op = "issuing the certificate"
	s.issuing.Lock()
	defer s.issuing.Unlock()
	var der []byte
	reply, err := s.changeWorkloadCA(ctx, op, "issue identity", func(c *api.Cluster, index uint64) (err error) {
		der, err = identity.IssueExternal(c, r, index, time.Now())
		return err
	})
	if err != nil {
		return nil, err
	}
	w := s.view().Cluster().GetWorkloadCa()
	if !hasRecord(w, der) {
		return nil, warden.Hint(warden.Errorf(warden.CodeConflict, op, "this request was applied at index %d, and the cluster keeps no copy of its certificate", reply.Index),
			"to get another certificate, run the command again with a new request ID or without one")
	}
	issued := &api.IssueIdentityReply{Cert: der, Index: reply.Index}
	if len(w.GetNextCert()) > 0 {
		issued.Warnings = []string{"a rotation is under way, and the next CA has signed this certificate: give the host and its outside peers the present output of `wardenctl identity bundle`"}
	}
	return issued, nil
}

// hasRecord reports whether der is the recorded certificate of an outside host.
func hasRecord(w *api.WorkloadCA, der []byte) bool {
	cert, err := x509.ParseCertificate(der)
	return err == nil && slices.ContainsFunc(w.GetExternals(), func(e *api.ExternalIdentity) bool { return bytes.Equal(e.Serial, cert.SerialNumber.Bytes()) })
}

// changeWorkloadCA is like changeCluster, but plan also gets the index of the view that c comes
// from. plan does not run if the request is known to have had its effect.
func (s *call) changeWorkloadCA(ctx context.Context, op, action string, plan func(c *api.Cluster, index uint64) error) (*api.ChangeReply, error) {
	return s.commit(ctx, func(v *store.View) (change, error) {
		c := api.Clone(v.Cluster())
		ch := change{kind: api.Kind_KIND_CLUSTER, id: c.Id, action: action}
		if err := needsIdentities(op, c); err != nil {
			return ch, err
		}
		if s.request.effect(v) != nil {
			ch.already = c.Meta
		} else if err := plan(c, v.Index()); err != nil {
			return ch, warden.Wrap(op, err)
		}
		ch.ops = []*api.Operation{store.Put(c, c.Meta.Version)}
		return ch, nil
	})
}

// setIdentities applies the request's trust domain and SVID lifetime to c. A CA belongs to one
// trust domain, so a new domain discards the workload CA. The store refuses a new domain while
// identities are in use.
func setIdentities(op string, c *api.Cluster, r *api.UpdateClusterRequest) (changed bool, warnings []string, err error) {
	ttl := time.Duration(r.IdentityTtlNs)
	if ttl == 0 && r.TrustDomain == "" {
		return false, nil, nil
	}
	if err := needsIdentities(op, c); err != nil {
		return false, nil, err
	}
	if ttl != 0 && ttl != identity.TTL(c, nil) {
		if ttl < warden.IdentityTTLMin || ttl > warden.IdentityTTLMax {
			return false, nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "an SVID lifetime of %s is out of range", ttl),
				fmt.Sprintf("give one from %s to %s", warden.IdentityTTLMin, warden.FormatSpan(warden.IdentityTTLMax)))
		}
		c.IdentityTtlNs, changed = r.IdentityTtlNs, true
	}
	if r.TrustDomain == "" || r.TrustDomain == identity.TrustDomain(c) {
		return changed, nil, nil
	}
	if err := identity.CheckTrustDomain(c, r.TrustDomain); err != nil {
		return false, nil, warden.Wrap(op, err)
	}
	if c.WorkloadCa != nil {
		warnings = []string{"the workload CA of " + identity.TrustDomain(c) + " is discarded: `wardenctl identity rotate` creates a new one, and outsiders need its bundle"}
		var hosts []string
		for _, e := range c.WorkloadCa.Externals {
			hosts = append(hosts, e.Name)
		}
		if len(hosts) > 0 {
			warnings = append(warnings, "these outside hosts need a new certificate: "+some(hosts))
		}
	}
	c.TrustDomain, c.WorkloadCa = r.TrustDomain, nil
	return true, warnings, nil
}
