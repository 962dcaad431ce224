package clusterkeys

import (
	"context"
	"crypto"
	"crypto/sha256"
	"crypto/x509"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/secrets"
)

// Purposes that CA keys are sealed under the cluster keyset for.
const (
	purposeRoot    = "root-ca-key"
	purposeIssuing = "issuing-ca-key"
	purposeNext    = "next-issuing-ca-key"
	purposeKMS     = "root-ca-kms"
)

// States of a manager's own keys, as api.ManagerLock and api.NodeState name them.
const (
	LockUnlocked  = "unlocked"  // its key file is sealed as the cluster says, and nothing on its disk is under an older DEK
	LockResealing = "resealing" // its key file is, but not yet all of its disk
	LockOldKey    = "old-key"   // a restart needs what the cluster has replaced
)

// LockStateOf returns the lock state as a joining or promoted manager needs it before it writes a key file, and as one that
// starts is told by its peers.
func LockStateOf(c *api.Cluster) *api.LockState {
	return &api.LockState{Autolock: c.GetAutolock(), Recipient: c.GetUnlockRecipient(), KeyId: c.GetUnlockKeyId(),
		Generation: c.GetLockGeneration(), DekGeneration: c.GetDekGeneration()}
}

// Maker is what the keys of a new cluster are made with.
type Maker struct {
	Now       time.Time
	LeafTTL   time.Duration
	Recipient []byte // X25519 public key; nil without autolock
	KeyID     string
	CA        *CA // nil: a new one, with its root key in the state
}

// NewRecord makes the record of a new cluster with its keys: root, issuing CA and keyset.
func NewRecord(clusterID string, mk Maker) (*api.Cluster, *ca.Authority, error) {
	const op = "creating the keys of the cluster"
	if mk.CA == nil {
		var err error
		if mk.CA, err = newCA(context.Background(), clusterID, 1, &api.RotateCARequest{}, mk.Now); err != nil {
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
	if c.Keyset, err = ks.Bytes(); err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	au, err := ca.New(clusterID, c.RootCert, c.IssuingCert, mk.CA.issuingKey)
	return c, au, warden.Wrap(op, err)
}

func sealKey(ks *secrets.Keyset, clusterID string, key any, purpose string) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	defer clear(der)
	return ks.Seal(der, clusterID, purpose)
}

// openKey is the inverse of sealKey.
func openKey(ks *secrets.Keyset, clusterID string, sealed []byte, purpose string) (crypto.Signer, error) {
	der, err := ks.Open(sealed, clusterID, purpose)
	if err != nil {
		return nil, err
	}
	defer clear(der)
	return ca.ParseRootKey(der)
}

func sum(der []byte) []byte {
	s := sha256.Sum256(der)
	return s[:]
}
