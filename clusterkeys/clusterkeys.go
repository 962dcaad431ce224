// Package clusterkeys manages the keys of a cluster: its root CA, its issuing CA, its workload CA,
// the key that signs the audit log, and the keyset that seals secrets and these keys.
//
// The cluster's record stores all of them. This package creates the keys, and opens them for the
// code that signs leaves and sends secrets. It replaces keys on demand, when they are old, and
// after the eviction of a manager, because that manager knew them all. The record also specifies
// how managers must seal their own key files (LockStateOf). Each manager's daemon does that
// sealing.
//
// Other packages decide who may ask for a rotation (control) and who is a member of raft (manager),
// and handle the keys of nodes (manager, daemon).
//
// Invariants:
//   - An evicted manager never receives a key that was created after its eviction.
//   - The keyset contains every key that some data is still sealed under, even if a rotation is
//     interrupted. The next leader finishes an interrupted rotation.
package clusterkeys

import (
	"bytes"
	"context"
	"log/slog"
	"sync"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/keys/sealedkeys"
	"warden/internal/sensitive"
	"warden/secrets"
	"warden/store"
)

// Config holds the dependencies of Keys. All fields are required.
type Config struct {
	NodeID string // this manager's ID
	Store  *store.Store
	// Expel removes every evicted node from raft, so that the leader sends it no more entries.
	Expel  func(context.Context) error
	Logger *slog.Logger
}

// Keys opens and replaces the keys of the cluster. Safe for concurrent use.
type Keys struct {
	cfg Config
	// rotation is held during a rotation, because two concurrent rotations could drop keys that are
	// in use.
	rotation sync.Mutex

	// mu guards the fields below, which cache the opened keys of one version of the cluster's
	// record. It is held while keys are opened, but never during I/O.
	mu        sync.Mutex
	version   uint64
	keyset    *secrets.Keyset
	authority *ca.Authority
}

// New returns the keys of the cluster in cfg.Store. The cluster's record need not exist yet.
func New(cfg Config) *Keys { return &Keys{cfg: cfg} }

// Authority returns the issuing CA of a cluster record. Errors: CodeUnavailable if there is no
// record yet.
func (k *Keys) Authority(c *api.Cluster) (*ca.Authority, error) {
	_, authority, err := k.open(c)
	return authority, err
}

func (k *Keys) open(c *api.Cluster) (*secrets.Keyset, *ca.Authority, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if c != nil && k.authority != nil && k.version == c.Meta.GetVersion() {
		return k.keyset, k.authority, nil
	}
	ks, au, err := sealedkeys.Open(c)
	if err != nil {
		return nil, nil, err
	}
	k.keyset, k.authority, k.version = ks, au, c.Meta.GetVersion()
	return ks, au, nil
}

// OpenSecret returns the value of one version of a secret or config. The dispatcher uses it as its
// Config.Open.
func (k *Keys) OpenSecret(secretID string, version uint64) (sensitive.Bytes, error) {
	v := k.cfg.Store.View()
	if cv := v.ConfigVersion(secretID, version); cv != nil {
		return sensitive.New(bytes.Clone(cv.Data)), nil
	}
	ks, _, err := k.open(v.Cluster())
	if err != nil {
		return sensitive.Bytes{}, err
	}
	sv := v.SecretVersion(secretID, version)
	if sv == nil {
		return sensitive.Bytes{}, warden.Errorf(warden.CodeNotFound, "opening secret "+secretID, "no version %d", version)
	}
	return secrets.OpenVersion(ks, v.Cluster().Id, secretID, version, sv.Ciphertext, sv.WrappedKey)
}

// CheckSealed returns nil if every key of the cluster and every version of a secret opens, and if
// the issuing CA belongs to its key, to the root and to the cluster. It reads no clock and asks no
// HSM.
func CheckSealed(v *store.View) error { return sealedkeys.Check(v) }
