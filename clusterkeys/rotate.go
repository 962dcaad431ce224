package clusterkeys

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"warden"
	"warden/api"
	"warden/internal/keys/fingerprint/upkeep"
	"warden/internal/keys/sealedkeys"
	"warden/secrets"
	"warden/store"
)

// Resume completes work that an earlier leader left undone: it starts the rotation that an eviction
// requires, or finishes an interrupted one. Call it only on the leader.
func (k *Keys) Resume(ctx context.Context) {
	if v := k.cfg.Store.View(); v.ManagerEvicted() > v.Cluster().GetRotatedIndex() {
		_, _, err := k.RotateKeys(ctx, k.system("rotation"), v.ManagerEvicted())
		if err != nil {
			k.cfg.Logger.Error("failed to rotate keys after the eviction of a manager", "error", err)
			return
		}
		k.cfg.Logger.Info("rotated the keys that an evicted manager knew, which an earlier leader had not finished")
		return
	}
	k.rotation.Lock()
	defer k.rotation.Unlock()
	if one, err := hasOneKey(k.cfg.Store.View().Cluster()); one && err == nil {
		return
	}
	n, err := k.finishKeyset(ctx, k.system("rotation"))
	if err != nil {
		k.cfg.Logger.Error("failed to finish the rotation of the cluster keyset", "error", err)
		return
	}
	k.cfg.Logger.Info("finished the rotation of the cluster keyset", "versions", n)
}

// RotateKeys replaces those keys of an evicted manager that the cluster can replace without an
// operator. It replaces the issuing CA if the root key is available. It also replaces the audit
// key, the API CA and the cluster keyset, and reseals the CA keys and the data key of every secret.
// Nodes then renew their leaves automatically. done lists the completed steps, and todo the steps
// that are left to the operator. Call it only on the leader.
//
// since is the raft index of the eviction. Keys that were already rotated after that index are not
// rotated again. This makes the call safe to retry if its answer is lost, which the resulting
// renewal of leaves can cause. If since is 0, the keys are always rotated.
//
// RotateKeys first removes all evicted managers from raft, because they would otherwise receive the
// new keys through the log.
func (k *Keys) RotateKeys(ctx context.Context, actor *api.Actor, since uint64) (done, todo []string, err error) {
	k.rotation.Lock()
	defer k.rotation.Unlock()
	if err := k.cfg.Expel(ctx); err != nil {
		return done, todo, warden.Wrap("rotating keys", err)
	}
	before := since > 0 && k.cfg.Store.View().Cluster().GetRotatedIndex() >= since
	if !before {
		if err := k.rotateIssuing(ctx, actor); err != nil {
			return done, todo, err
		}
	}
	if c := k.cfg.Store.View().Cluster(); c.IssuingExposed && c.Distrusted() >= evictedIssuersMax {
		todo = append(todo, "replace the issuing CA, whose key the removed manager knows: "+c.HowToRotateIssuing())
	} else if c.IssuingExposed {
		todo = append(todo, "replace the issuing CA, whose key the removed manager knows. The root key is "+c.RootKeyPlace()+" and was not at hand: "+c.HowToRotateIssuing())
	} else {
		done = append(done, "rotated the issuing CA; every node renews its certificate by itself")
	}
	var n int
	if before {
		n, err = k.finishKeyset(ctx, actor)
	} else {
		n, err = k.rotateKeyset(ctx, actor)
	}
	if err != nil {
		return done, todo, err
	}
	if before && n == 0 {
		done = append(done, "rotated the cluster keyset and sealed all secret versions with it")
	} else {
		done = append(done, fmt.Sprintf("rotated the cluster keyset and sealed %d secret versions with it", n))
	}
	if len(k.cfg.Store.View().Cluster().AuditKeys) > 0 {
		done = append(done, "replaced the key that signs the audit log; `wardenctl audit key` prints the new key for auditors")
	}
	// Only operators use the API CA.
	if v := k.cfg.Store.View(); len(v.Cluster().ApiCaCert) > 0 && len(v.Operators()) > 0 {
		done = append(done, "replaced the API CA; each folder for Docker's clients needs the new ca.pem: run `wardenctl context export --docker CONTEXT FOLDER` again")
	}
	switch k.cfg.Store.View().Cluster().RootPlace {
	case api.RootPlace_ROOT_PLACE_STATE:
		todo = append(todo, "the evicted manager held the root CA key: treat the root as compromised, and replace it with `wardenctl swarm ca --rotate`")
	case api.RootPlace_ROOT_PLACE_HSM:
		todo = append(todo, "the evicted manager could sign with the root CA key: take its access to the HSM away, then replace the root with `wardenctl swarm ca --rotate --root-kms URI` and a new key")
	}
	return done, todo, nil
}

// changeCluster applies change to a copy of the cluster's record and proposes the result. It
// retries if the record was changed concurrently.
func (k *Keys) changeCluster(ctx context.Context, actor *api.Actor, action string, change func(*api.Cluster) error) error {
	for {
		now := k.cfg.Store.View().Cluster()
		next := api.Clone(now)
		if err := change(next); err != nil {
			return err
		}
		_, err := k.cfg.Store.Propose(ctx, store.NamedCommand(action, actor, store.Put(next, now.Meta.Version)))
		if warden.CodeOf(err) != warden.CodeConflict {
			return err
		}
	}
}

// rotateIssuing replaces the issuing CA after the eviction of a manager. If the root cannot sign
// or the list of distrusted CAs is full, it sets IssuingExposed in the record instead. In both
// cases it discards the pending key of the next issuing CA, because the evicted manager knew that
// key.
func (k *Keys) rotateIssuing(ctx context.Context, actor *api.Actor) error {
	return warden.Wrap("rotating the issuing CA", k.changeCluster(ctx, actor, "rotate issuing CA", func(c *api.Cluster) error {
		c.SealedNextKey, c.IssuingCsr = nil, nil
		err := nextIssuing(ctx, c, time.Now())
		if err == nil {
			return nil
		}
		k.cfg.Logger.Warn("could not replace the issuing CA, whose key a removed manager knows", "error", err)
		c.IssuingExposed = true
		return nil
	}))
}

// rotateKeyset adds a new primary key to the keyset, reseals everything under that key, and drops
// the old keys. Its first command also replaces the audit key and the API CA. It is safe to run
// again after a crash, because the keyset keeps all old keys until the last step.
func (k *Keys) rotateKeyset(ctx context.Context, actor *api.Actor) (versions int, err error) {
	const op = "rotating the cluster keyset"
	v := k.cfg.Store.View()
	index, recovered := v.ManagerEvicted(), followsRecovery(v)
	err = k.changeCluster(ctx, actor, "rotate keyset", func(c *api.Cluster) error {
		c.RotatedIndex = max(c.RotatedIndex, index)
		if err := nextKeyset(c); err != nil || recovered {
			return err
		}
		return cmp.Or(nextAuditKey(c), nextAPICA(c))
	})
	if err != nil {
		return 0, warden.Wrap(op, err)
	}
	versions, err = k.finishKeyset(ctx, actor)
	return versions, warden.Wrap(op, err)
}

// nextKeyset adds a new primary key to c's keyset, and seals the keys in c under that key.
func nextKeyset(c *api.Cluster) error {
	old, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return err
	}
	next, err := old.Rotate()
	if err != nil {
		return err
	}
	if err := resealCA(c, old, next); err != nil {
		return err
	}
	c.KeysetGeneration++
	c.Keyset, err = next.Bytes()
	return err
}

// finishKeyset completes a rotation of the keyset, possibly one that an earlier leader started. It
// reseals all data that is still under an older key, and then drops the older keys. It does nothing
// if the keyset has only one key.
func (k *Keys) finishKeyset(ctx context.Context, actor *api.Actor) (versions int, err error) {
	if one, err := hasOneKey(k.cfg.Store.View().Cluster()); one || err != nil {
		return 0, err
	}
	// Repeat until a pass finds nothing, because a secret that was created concurrently may still
	// use the old key.
	for again := true; again; {
		again = false
		v := k.cfg.Store.View()
		ks, err := secrets.ParseKeyset(v.Cluster().Keyset)
		if err != nil {
			return versions, err
		}
		var due []*api.SecretVersion
		for _, s := range v.Secrets() {
			for _, sv := range v.SecretVersions(s.Id) {
				if sv.KeysetGeneration != v.Cluster().KeysetGeneration {
					due = append(due, sv)
				}
			}
		}
		for _, sv := range due {
			next := api.Clone(sv)
			next.WrappedKey, err = secrets.Rewrap(ks, v.Cluster().Id, sv.SecretId, sv.Version, sv.WrappedKey)
			if err != nil {
				return versions, err
			}
			next.KeysetGeneration = v.Cluster().KeysetGeneration
			_, err := k.cfg.Store.Propose(ctx, store.NamedCommand("reseal secret", actor, store.Put(next, sv.Meta.Version)))
			switch warden.CodeOf(err) {
			case "":
				versions++
			case warden.CodeConflict, warden.CodeNotFound:
				// The version has changed or is gone. The next pass reads it again.
			default:
				return versions, err
			}
			again = true
		}
	}
	if err := upkeep.Run(ctx, k.cfg.Store, actor); err != nil {
		return versions, err
	}
	err = k.changeCluster(ctx, actor, "finish keyset rotation", func(c *api.Cluster) error {
		ks, err := secrets.ParseKeyset(c.Keyset)
		if err != nil {
			return err
		}
		primary, err := ks.OnlyPrimary()
		if err != nil {
			return err
		}
		// Make sure that no CA key remains sealed under a key that is being dropped.
		if err := resealCA(c, ks, primary); err != nil {
			return err
		}
		c.Keyset, err = primary.Bytes()
		return err
	})
	return versions, err
}

// resealCA opens the CA keys and the audit key with old, and seals them under the primary key of
// next.
func resealCA(c *api.Cluster, old, next *secrets.Keyset) error {
	for _, k := range sealedkeys.Fields(c) {
		if len(*k.Sealed) == 0 {
			continue
		}
		der, err := old.Open(*k.Sealed, c.Id, k.Purpose)
		if err != nil {
			return err
		}
		*k.Sealed, err = next.Seal(der, c.Id, k.Purpose)
		clear(der)
		if err != nil {
			return err
		}
	}
	return nil
}

// hasOneKey reports whether the cluster keyset contains only its primary key.
func hasOneKey(c *api.Cluster) (bool, error) {
	if c == nil {
		return true, nil
	}
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return false, err
	}
	ks, err = ks.OnlyPrimary()
	if err != nil {
		return false, err
	}
	primary, err := ks.Bytes()
	return len(primary) == len(c.Keyset), err
}

// dekAge is the age at which DEKs are replaced automatically. Node keys are replaced about as
// often.
const dekAge = 90 * 24 * time.Hour

// AgeDEKs asks every manager to replace its DEK if the current DEKs are at least dekAge old. Call
// it only on the leader.
func (k *Keys) AgeDEKs(ctx context.Context, now time.Time) error {
	c := k.cfg.Store.View().Cluster()
	if c == nil || now.Sub(time.Unix(0, max(c.DekChangedNs, c.Meta.GetCreatedNs()))) < dekAge {
		return nil
	}
	next := api.Clone(c)
	next.DekGeneration++
	_, err := k.cfg.Store.Propose(ctx, store.NamedCommand("rotate DEKs", k.system("housekeeping"), store.Put(next, c.Meta.Version)))
	if err == nil {
		k.cfg.Logger.Info("asked every manager to replace its DEK: the current DEKs have reached their maximum age", "dek_generation", next.DekGeneration)
	}
	return err
}

// system returns the actor for changes that this package makes without an operator's request.
func (k *Keys) system(part string) *api.Actor { return store.System(part, k.cfg.NodeID) }
