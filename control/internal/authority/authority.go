// Package authority handles the calls about the cluster's CA and the workload CA, and ResetTime,
// which replaces certificates. It leaves the keys and the signing to core.Config.Cluster.
package authority

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/control/internal/cluster"
	"warden/control/internal/core"
	"warden/internal/clients/finding"
	"warden/store"
)

// RotateIssuing creates a new issuing CA. Every node then renews its leaf automatically. Until
// then, the node's record vouches for its key.
func RotateIssuing(ctx context.Context, s *core.Call, _ *api.RotateIssuingRequest) (*api.ChangeReply, error) {
	return cluster.Change(ctx, s, s.Rule.Action, func(c *api.Cluster) (bool, error) {
		return true, s.Cluster.NextIssuing(ctx, c)
	})
}

// RequestIssuing makes the key and the CSR of an issuing CA that is signed outside the cluster.
func RequestIssuing(ctx context.Context, s *core.Call, _ *api.RequestIssuingRequest) (*api.ChangeReply, error) {
	return cluster.Change(ctx, s, s.Rule.Action, func(c *api.Cluster) (bool, error) {
		return s.Cluster.RequestIssuing(c)
	})
}

// RotateCA replaces the issuing CA. It also replaces the root, unless the request names the current
// root. A new rotation supersedes one that is in progress.
func RotateCA(ctx context.Context, s *core.Call, r *api.RotateCARequest) (*api.ChangeReply, error) {
	const op = "rotating the CA"
	switch deadline := time.Duration(r.DeadlineNs); {
	case deadline < 0 || deadline > warden.RotationMax:
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "a deadline of %s is out of range", deadline),
			"give at most "+warden.FormatSpan(warden.RotationMax)+", or --on-deadline wait")
	case r.OnDeadline.Word() == "" || api.RootPlace_name[int32(r.Place)] == "":
		return nil, warden.Errorf(warden.CodeInvalid, op, "the place of the root key or the action at the deadline is unknown")
	case max(len(r.Data), len(r.RootCert), len(r.IssuingCert), len(r.CrossCert)) > warden.CertBytesMax:
		return nil, warden.Errorf(warden.CodeTooLarge, op, "a certificate, key or URI has more than %d bytes", warden.CertBytesMax)
	}
	action := "rotate CA"
	if r.Amends(s.Seen().Cluster()) {
		action = "amend root CA"
	}
	return cluster.Change(ctx, s, action, func(c *api.Cluster) (bool, error) {
		v := s.Seen()
		switch {
		case s.Request.Effect(v) != nil, r.Amends(c) && r.RootChain == nil && len(r.RootCrl) == 0:
			return false, nil
		case r.Amends(c):
			err := s.Cluster.NextCA(ctx, c, r, s.Actor)
			return !proto.Equal(c, v.Cluster()), err
		}
		return true, warden.Wrap(op, s.Cluster.NextCA(ctx, c, r, s.Actor))
	})
}

const howToReplaceRoot = "see `wardenctl swarm ca --help` for how to replace it"

// Findings says where the root key is, and what has to be done about the CA. Pure.
func Findings(v *store.View, now time.Time) (found finding.List) {
	c := v.Cluster()
	if len(c.GetSealedRootKey()) > 0 || c.GetRootPlace() != api.RootPlace_ROOT_PLACE_STATE {
		found.Add(finding.RootKeyPlace, c.RootKeyPlace())
	}
	if c.GetIssuingExposed() {
		found.Add(finding.IssuingExposed, c.HowToRotateIssuing())
	} else if c.GetRootPlace() != api.RootPlace_ROOT_PLACE_STATE && v.ManagerEvicted() > c.GetRotatedIndex() {
		found.Add(finding.KeysExposed)
	}
	if trouble := c.RootCRLTrouble(now); trouble != "" {
		found.Add(finding.RootCRL, trouble)
	}
	if rotation, nodes := c.GetRootRotation(), v.Nodes(); rotation.UnderWay() {
		found.Add(finding.RootRotating, len(slices.DeleteFunc(nodes, rotation.Reached)), len(nodes))
	}
	for _, n := range v.Managers() {
		if rotation := c.GetRootRotation(); !rotation.UnderWay() && n.LeafGeneration < rotation.GetGeneration() && n.RenewsAlone() {
			found.Add(finding.MissedRoot, n)
		}
	}
	isNear := func(end int64) bool { return end != 0 && time.Unix(0, end).Sub(now) < clusterhealth.CAWarning }
	switch root, issuing := clusterhealth.NotAfter(c.GetRootCert()), clusterhealth.NotAfter(c.GetIssuingCert()); {
	case isNear(root): // An issuing CA expires with its root.
		found.Add(finding.RootExpiring, warden.FormatTime(time.Unix(0, root)), howToReplaceRoot)
	case isNear(issuing):
		found.Add(finding.IssuingExpiring, warden.FormatTime(time.Unix(0, issuing)), c.HowToRotateIssuing())
	}
	return append(found, earlyCA(v, now)...)
}
