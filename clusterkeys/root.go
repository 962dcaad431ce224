package clusterkeys

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/store"
)

// oldRootKeysMax is how many replaced root keys a cluster remembers.
const oldRootKeysMax = 1024

// NextCA puts the CA that the request asks for into the record. If the root differs, this starts a
// root rotation, or supersedes the rotation in progress. A request that keeps both CAs (see
// r.Amends) changes only the stored revocation list and the CAs above the root.
//
// On error the caller must discard c. Errors: those of ca.CheckIssuing; CodeUnsupported if an HSM
// does not answer.
func (k *Keys) NextCA(ctx context.Context, c *api.Cluster, r *api.RotateCARequest, by *api.Actor) error {
	now := time.Now()
	if !r.Amends(c) {
		if err := k.replaceCA(ctx, c, r, by, now); err != nil {
			return err
		}
	}
	return cmp.Or(keepChain(c, r.RootChain, now), keepRootList(c, r.RootCrl, now))
}

func (k *Keys) replaceCA(ctx context.Context, c *api.Cluster, r *api.RotateCARequest, by *api.Actor, now time.Time) error {
	ks, present, err := k.open(c)
	if err != nil {
		return err
	}
	var next *CA
	if r.Place == api.RootPlace_ROOT_PLACE_STATE || r.Place == api.RootPlace_ROOT_PLACE_HSM {
		next, err = newCA(ctx, c.Id, c.IssuingGeneration+1, r, now)
	} else {
		next, err = signedCA(c, ks, r, now)
	}
	if err != nil {
		return err
	}
	if err := checkNodesFollow(k.cfg.Store.View(), c, next); err != nil {
		return err
	}
	if bytes.Equal(next.root, c.RootCert) {
		return cmp.Or(roomForIssuer(c), distrustIssuing(c, now), next.put(c, ks))
	}
	if root, err := x509.ParseCertificate(c.RootCert); err == nil && len(r.RootCert) == 0 && ca.SameKey(root.PublicKey, next.rootKey.Public()) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "this is the key of the present root"),
			"name a new object in the URI. To keep the root and change only its URI, add --ca-cert with the output of `wardenctl swarm ca`")
	}
	if err := distrustIssuing(c, now); err != nil {
		return err
	}
	c.RootRotation = &api.RootRotation{
		Generation: c.IssuingGeneration, StartedNs: now.UnixNano(), DeadlineNs: now.UnixNano() + cmp.Or(r.DeadlineNs, int64(warden.RotationDefault)), OnDeadline: r.OnDeadline,
		LeavingIssuers: c.RootRotation.GetLeavingIssuers(), ActorKind: by.GetKind(), ActorName: by.GetName(),
		LeavingChain: slices.Concat(c.RootRotation.GetLeavingChain(), c.RootChain.GetCerts()),
	}
	replaced := c.OldIssuers
	if err := handOver(c, present, next.root, now); err != nil {
		return err
	}
	if err := k.crossSign(ctx, c, next, r, replaced, now); err != nil {
		return err
	}
	return next.put(c, ks)
}

// handOver adds the record's root to the old roots, with a handover to next. The old root remains
// trusted until the rotation ends.
func handOver(c *api.Cluster, present *ca.Authority, next []byte, now time.Time) error {
	roots, err := ca.ParseChain([][]byte{c.RootCert, next})
	if err != nil {
		return err
	}
	used := c.OldRoot(sum(next)) != nil
	for key := range slices.Chunk(c.OldRootKeys, sha256.Size) {
		used = used || bytes.Equal(key, sum(roots[1].RawSubjectPublicKeyInfo))
	}
	if used {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the cluster has replaced this root before, and would trust its old issuing CAs again"), "use a root with a new key")
	}
	if len(c.OldRoots) == warden.HandoversMax {
		if c.OldRoots[0].LeftNs == 0 {
			return warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "%d rotations in a row have not ended", warden.HandoversMax),
				"`wardenctl swarm ca --status` shows the nodes that they wait for: start or remove those")
		}
		c.OldRoots = c.OldRoots[1:]
	}
	// If the key stays the same, the old issuing CAs also verify under the new root, so they must
	// remain distrusted after the rotation.
	if !ca.SameKey(roots[0].PublicKey, roots[1].PublicKey) {
		c.RootRotation.LeavingIssuers, c.OldIssuers = uint32(len(c.DistrustedIssuers)/sha256.Size), nil
		c.OldRootKeys = last(append(c.OldRootKeys, sum(roots[0].RawSubjectPublicKeyInfo)...), oldRootKeysMax*sha256.Size)
	} else if err := roomForIssuer(c); err != nil {
		return err
	}
	handover, err := present.HandOverRoot(next, now)
	c.OldRoots = append(c.OldRoots, &api.OldRoot{Cert: c.RootCert, IssuingCert: c.IssuingCert, Handover: handover})
	return err
}

func last(b []byte, n int) []byte { return b[max(0, len(b)-n):] }

// crossSign stores the last two things that the old root signs: the next issuing CA, and a list
// that revokes the replaced issuing CAs. It takes both from the request, or else signs them here.
// If the old root cannot sign, the record gets neither. That is not an error, because only programs
// outside the cluster need them, and a root whose key is lost must be replaceable.
func (k *Keys) crossSign(ctx context.Context, c *api.Cluster, next *CA, r *api.RotateCARequest, replaced []*api.IssuedCertificate, now time.Time) error {
	if len(r.CrossCert) > 0 {
		c.CrossCert = r.CrossCert
		return cmp.Or(ca.CheckIssuing(c.Id, c.RootCert, r.CrossCert, next.issuingKey, now), keepCrossList(c, r.CrossCrl, replaced, now))
	}
	key, err := rootKey(ctx, c)
	if err == nil {
		c.CrossCert, err = ca.CrossSign(c.RootCert, key, c.Id, next.issuing, now)
	}
	if err != nil {
		k.cfg.Logger.Info("the old root does not cross-sign the new issuing CA", "reason", err)
		return nil
	}
	// the next root has the same key, so its list revokes the replaced issuing CAs
	if len(c.OldIssuers) > 0 {
		return nil
	}
	list, err := ca.NewStoredCRL(c.RootCert, key, revokedIssuers(replaced, now), now)
	if err != nil {
		k.cfg.Logger.Info("the old root signs no last revocation list", "reason", err)
		return nil
	}
	return keepCrossList(c, list, replaced, now)
}

// EndRotation returns the operations that end the root rotation in v. They retire the old roots,
// drop the distrusted issuers under those roots, and revoke the join tokens that pin them. Pure.
func EndRotation(v *store.View, now time.Time) []*api.Operation {
	c := api.Clone(v.Cluster())
	for _, o := range c.OldRoots {
		o.LeftNs = cmp.Or(o.LeftNs, now.UnixNano())
	}
	c.DistrustedIssuers = c.DistrustedIssuers[c.RootRotation.LeavingIssuers*sha256.Size:]
	c.DistrustedKeys = last(c.DistrustedKeys, len(c.DistrustedIssuers))
	c.RootRotation.LeavingIssuers, c.RootRotation.LeavingChain, c.RootRotation.EndedNs = 0, nil, now.UnixNano()
	ops := []*api.Operation{store.Put(c, c.Meta.Version)}
	return append(ops, store.RevokeTokens(v, now.UnixNano(), func(t *api.Token) bool { return c.OldRoot(t.RootHash) != nil })...)
}
