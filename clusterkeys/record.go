package clusterkeys

import (
	"context"
	"crypto/sha256"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/secrets"
)

// States of a manager's own keys, as api.ManagerLock and api.NodeState name them.
const (
	// LockUnlocked means that the key file is sealed as the cluster requires, and no data on the
	// manager's disk is under an older DEK.
	LockUnlocked = "unlocked"
	// LockResealing means that the key file is up to date, but some data on disk is not yet.
	LockResealing = "resealing"
	// LockOldKey means that a restart would need a key that the cluster has replaced.
	LockOldKey = "old-key"
)

// LockStateOf returns the cluster's lock state. A joining or promoted manager needs it before
// writing a key file, and a starting manager gets it from its peers.
func LockStateOf(c *api.Cluster) *api.LockState {
	return &api.LockState{Autolock: c.GetAutolock(), Recipient: c.GetUnlockRecipient(), KeyId: c.GetUnlockKeyId(),
		Generation: c.GetLockGeneration(), DekGeneration: c.GetDekGeneration(), AutoUnlock: c.GetAutoUnlock()}
}

// Maker holds the parameters for creating the keys of a new cluster.
type Maker struct {
	Now       time.Time
	LeafTTL   time.Duration
	Recipient []byte // X25519 public key; nil without autolock
	KeyID     string
	CA        *CA // if nil, a new CA is created, with its root key in the state
}

// NewRecord makes the record of a new cluster with its keys: root, issuing CA, keyset and audit
// key.
func NewRecord(clusterID string, mk Maker) (*api.Cluster, *ca.Authority, error) {
	const op = "creating the keys of the cluster"
	if mk.CA == nil {
		var err error
		mk.CA, err = newCA(context.Background(), clusterID, 1, &api.RotateCARequest{}, mk.Now)
		if err != nil {
			return nil, nil, warden.Wrap(op, err)
		}
	}
	ks, err := secrets.NewKeyset()
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	c := &api.Cluster{
		Id: clusterID, IssuingGeneration: 1, LeafTtlNs: int64(mk.LeafTTL), KeysetGeneration: 1, ApplyVersion: warden.ApplyVersion,
		LockGeneration: 1, DekGeneration: 1,
		Autolock: mk.Recipient != nil, UnlockRecipient: mk.Recipient, UnlockKeyId: mk.KeyID,
	}
	if err := mk.CA.put(c, ks); err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	if err := keepRootList(c, mk.CA.crl, mk.Now); err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	c.Keyset, err = ks.Bytes()
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	if err := CompleteRecord(c); err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	au, err := ca.New(clusterID, c.RootCert, c.IssuingCert, mk.CA.issuingKey)
	return c, au, warden.Wrap(op, err)
}

func sum(der []byte) []byte {
	s := sha256.Sum256(der)
	return s[:]
}
