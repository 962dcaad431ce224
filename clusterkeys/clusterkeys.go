// Package clusterkeys keeps the keys of a cluster: its root and issuing CA, and the keyset that secrets and the CA's keys are sealed under.
//
// All of them are in the cluster's record. This package makes them, opens them for those who sign leaves and send secrets, and replaces them: on
// demand, with age, and after the eviction of a manager, which knew them all. The record also says how managers must seal their own key files
// (LockStateOf); to do so is the business of each manager's daemon.
//
// It leaves to others who may ask for a rotation (control), who is a member of raft (manager), and the keys of nodes (manager, daemon).
//
// What must always hold: an evicted manager is sent no key that was made after its eviction. Whatever a key or a secret is sealed under, the
// keyset has it, also where a rotation stops half-way: the next leader finishes it.
package clusterkeys

import (
	"bytes"
	"context"
	"log/slog"
	"sync"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/sensitive"
	"warden/secrets"
	"warden/store"
)

// Config is what Keys needs of its manager. All fields are required.
type Config struct {
	NodeID string // of this manager
	Store  *store.Store
	Expel  func(context.Context) error // takes every evicted node out of raft: from then on the leader sends it no entry
	Logger *slog.Logger
}

// Keys opens and replaces the keys of the cluster. Safe for concurrent use.
type Keys struct {
	cfg      Config
	rotation sync.Mutex // held over a rotation: two at once would drop keys that are in use

	mu        sync.Mutex // guards the rest: what was opened of the latest version of the cluster record; held while keys are opened, never across I/O
	version   uint64
	keyset    *secrets.Keyset
	authority *ca.Authority
}

// New returns the keys of the cluster whose record the store has, or will have.
func New(cfg Config) *Keys { return &Keys{cfg: cfg} }

// Authority returns the issuing CA of a cluster record. Errors: CodeUnavailable where there is no record yet.
func (k *Keys) Authority(c *api.Cluster) (*ca.Authority, error) {
	_, authority, err := k.open(c)
	return authority, err
}

func (k *Keys) open(c *api.Cluster) (*secrets.Keyset, *ca.Authority, error) {
	const op = "opening the issuing CA"
	if c == nil {
		return nil, nil, warden.Errorf(warden.CodeUnavailable, op, "the replica has no cluster record yet")
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.authority != nil && k.version == c.Meta.GetVersion() {
		return k.keyset, k.authority, nil
	}
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	key, err := openKey(ks, c.Id, c.SealedIssuingKey, purposeIssuing)
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	au, err := ca.New(c.Id, c.RootCert, c.IssuingCert, key)
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	k.keyset, k.authority, k.version = ks, au, c.Meta.GetVersion()
	return ks, au, nil
}

// OpenSecret opens one version of a secret or config: it is the dispatcher's Config.Open.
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
