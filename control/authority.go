package control

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/store"
)

// Keys holds the operations that need the cluster's keys. A method that takes a cluster record
// modifies the record but does not commit it.
type Keys interface {
	RotateKeys(ctx context.Context, actor *api.Actor, since uint64) (done, todo []string, err error)
	NextIssuing(ctx context.Context, c *api.Cluster) error
	RequestIssuing(c *api.Cluster) (changed bool, err error)
	NextCA(ctx context.Context, c *api.Cluster, r *api.RotateCARequest, by *api.Actor) error
	RevocationList(ctx context.Context, root bool) (der []byte, err error)
}

// rotateIssuing creates a new issuing CA. Every node then renews its leaf automatically. Until
// then, the node's record vouches for its key.
func (s *call) rotateIssuing(ctx context.Context, _ *api.RotateIssuingRequest) (*api.ChangeReply, error) {
	return s.changeCluster(ctx, "rotate issuing CA", func(c *api.Cluster) (bool, error) {
		return true, s.cfg.Cluster.NextIssuing(ctx, c)
	})
}

// requestIssuing makes the key and the CSR of an issuing CA that is signed outside the cluster.
func (s *call) requestIssuing(ctx context.Context, _ *api.RequestIssuingRequest) (*api.ChangeReply, error) {
	return s.changeCluster(ctx, "request issuing CA", func(c *api.Cluster) (bool, error) {
		if c.ApplyVersion < s.rule.Since {
			return false, upgradeFirst("creating the CSR of an issuing CA", "older managers cannot install its certificate")
		}
		return s.cfg.Cluster.RequestIssuing(c)
	})
}

// rotateCA replaces the issuing CA. It also replaces the root, unless the request names the current
// root. A new rotation supersedes one that is in progress.
func (s *call) rotateCA(ctx context.Context, r *api.RotateCARequest) (*api.ChangeReply, error) {
	const op = "rotating the CA"
	switch deadline := time.Duration(r.DeadlineNs); {
	case deadline < 0 || deadline > warden.RotationMax:
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "a deadline of %s is out of range", deadline), "give at most "+warden.FormatSpan(warden.RotationMax)+", or --on-deadline wait")
	case r.OnDeadline.Word() == "" || api.RootPlace_name[int32(r.Place)] == "":
		return nil, warden.Errorf(warden.CodeInvalid, op, "the place of the root key or the action at the deadline is unknown")
	case max(len(r.Data), len(r.RootCert), len(r.IssuingCert), len(r.CrossCert)) > warden.CertBytesMax:
		return nil, warden.Errorf(warden.CodeTooLarge, op, "a certificate, key or URI has more than %d bytes", warden.CertBytesMax)
	}
	action := "rotate CA"
	if r.Amends(s.view().Cluster()) {
		action = "amend root CA"
	}
	return s.changeCluster(ctx, action, func(c *api.Cluster) (bool, error) {
		v, sameRoot := s.view(), bytes.Equal(r.RootCert, c.RootCert)
		switch old := rootBound(v); {
		case c.ApplyVersion < s.rule.Since:
			return false, upgradeFirst(op, "older managers cannot change the root")
		case s.request.effect(v) != nil, r.Amends(c) && r.RootChain == nil && len(r.RootCrl) == 0:
			return false, nil
		case r.Amends(c):
			err := s.cfg.Cluster.NextCA(ctx, c, r, s.actor)
			return !proto.Equal(c, v.Cluster()), err
		case len(old) > 0 && !sameRoot:
			return false, warden.Hint(warden.Errorf(warden.CodeUnsupported, op, "these nodes run a version of Warden that cannot change its root: %s", some(old)), "upgrade or remove them first")
		}
		return true, warden.Wrap(op, s.cfg.Cluster.NextCA(ctx, c, r, s.actor))
	})
}

// rootBound returns the host names of the nodes that would refuse another root. Pure.
func rootBound(v *store.View) (names []string) {
	for _, n := range v.Nodes() {
		if d := n.GetDescription(); d != nil && d.GetApplyVersion() < warden.RootsVersion {
			names = append(names, n.Hostname)
		}
	}
	slices.Sort(names)
	return names
}

// authority says where the root key is, and what has to be done about the CA.
func (r report) authority(v *store.View, now time.Time) {
	c := v.Cluster()
	if len(c.GetSealedRootKey()) > 0 || c.GetRootPlace() != api.RootPlace_ROOT_PLACE_STATE {
		r.Notes = append(r.Notes, "the root CA key is "+c.RootKeyPlace())
	}
	if c.GetIssuingExposed() {
		r.Unwell = append(r.Unwell, "a removed manager knows the key of the issuing CA: "+c.HowToRotateIssuing())
	} else if c.GetRootPlace() != api.RootPlace_ROOT_PLACE_STATE && v.ManagerEvicted() > c.GetRotatedIndex() {
		r.Unwell = append(r.Unwell, "the cluster has yet to replace the keys that a removed manager knows")
	}
	// This is only a note, because many clusters have no program that reads the CRL.
	if trouble := c.RootCRLTrouble(now); trouble != "" {
		r.Notes = append(r.Notes, trouble)
	}
	if rotation, nodes := c.GetRootRotation(), v.Nodes(); rotation.UnderWay() {
		r.Notes = append(r.Notes, fmt.Sprintf("the root CA is being replaced, and %d of %d nodes have yet to follow: see `wardenctl swarm ca --status`",
			len(slices.DeleteFunc(nodes, rotation.Reached)), len(nodes)))
	}
	for _, n := range v.Managers() {
		if rotation := c.GetRootRotation(); !rotation.UnderWay() && n.LeafGeneration < rotation.GetGeneration() && n.RenewsAlone() {
			r.Notes = append(r.Notes, fmt.Sprintf("manager %s has missed the root rotation, and gets all keys when it comes back: if you do not trust its disk, run `wardenctl node rm --force %s`", n.Hostname, n.Id))
		}
	}
	for _, ca := range []struct {
		name, how string
		end       int64
	}{{"the root CA", "see `wardenctl swarm ca --help` for how to replace it", clusterhealth.NotAfter(c.GetRootCert())}, {"the issuing CA", c.HowToRotateIssuing(), clusterhealth.NotAfter(c.GetIssuingCert())}} {
		if end := time.Unix(0, ca.end); ca.end != 0 && end.Sub(now) < clusterhealth.CAWarning {
			r.expiring(ca.name, "its certificate is valid until "+warden.FormatTime(end)+", and no node's certificate lasts longer: "+ca.how)
			return // an issuing CA expires with its root
		}
	}
}
