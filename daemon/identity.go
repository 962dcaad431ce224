package daemon

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/advertise"
	"warden/agent"
	"warden/api"
	"warden/autolock"
	"warden/ca"
	"warden/guard/ledger"
	"warden/internal/durable"
	"warden/internal/sensitive"
	"warden/peers"
)

// Files of the state directory.
const (
	identityDir = "identity"
	// keyFile holds the node's key, its chain and, on a manager, the DEK. This file alone decides
	// whether the host is a node.
	keyFile       = "identity/node.key"
	certFile      = "identity/node.crt"       // copy of the chain, for people and tools
	managersFile  = "identity/managers.json"  // addresses and pinned keys of the managers
	addressFile   = "identity/address.json"   // how this manager's address was chosen
	forwardedFile = "identity/forwarded.json" // how far the logs of tasks are forwarded
	offlineFile   = "identity/offline.json"   // offline limit and last contact with a manager
	raftDir       = "raft"
	logFile       = "raft/log.db"
	tasksDir      = "tasks"
	volumesDir    = "tasks/.volumes"
	lockFile      = "lock"
	roomFile      = "room" // reserves disk space during a join

	// If unfinishedFile exists and the key file does not, the next start wipes the state directory.
	unfinishedFile = "unfinished"
	// joinedFile exists once the host has been in a cluster. No wipe removes it.
	joinedFile = "joined"
	// newManagerFile exists from a join or a promotion until the new manager has a log.
	newManagerFile = "identity/new-manager"
)

// identity holds the node's key and certificate chain in memory, and maintains their files. Safe
// for concurrent use.
type identity struct {
	dir string
	// ledger is nil unless the node is guarded. It is set before the identity is shared.
	ledger *ledger.Ledger
	// pendingAddresses has its own lock.
	pendingAddresses *pendingAddresses

	// mu guards all fields below. It is held while files are written, so that memory and disk
	// agree.
	mu sync.Mutex
	id autolock.Identity
	// recipient is the public half of the unlock key that the key file is sealed to, or nil.
	recipient *autolock.Recipient
	// spare is the host key for the next DEK, and bridge is the last spare that was used. Both are
	// nil while the key file has no host key. See hostKeyLoop.
	spare, bridge *autolock.HostKey
	// sealer encrypts the replicated state with id's keyring. Each promotion creates a new sealer.
	// It is nil on workers.
	sealer *autolock.Sealer
	leaf   ca.Identity
	root   *x509.Certificate
	cert   *tls.Certificate
	// handovers link the earlier keys that this node had as a manager to its current key.
	handovers [][]byte
	pending   crypto.Signer // the next key; created by renew, consumed by install
	held      time.Time     // when id or recipient last changed
	managers  *api.ManagerList
	contact   time.Time // time of the last contact with a manager
	kept      advertise.Kept
	refused   string // an unusable --advertise value that has been logged already
}

// openIdentity builds an identity from the content of a key file and the recipient that the file is
// sealed to.
func openIdentity(dir string, id autolock.Identity, to *autolock.Recipient) (*identity, error) {
	i := &identity{dir: dir, kept: readKept(dir), pendingAddresses: openPending(dir)}
	var key crypto.Signer
	err := id.Key.Use(func(der []byte) (err error) {
		key, err = ca.ParseKey(der)
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := i.take(id, to, key); err != nil {
		return nil, err
	}
	i.handovers = readHandovers(dir, i.leaf.KeyHash)
	if id.Guarded {
		if i.ledger, err = (stateDir{path: dir}).openLedger(i.leaf.Zone, id.ZoneKeys); err != nil {
			return nil, err
		}
	}
	if i.managers, err = readManagers(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, stateDir{path: dir}.unusableList(id.Role, err)
	}
	if st, err := os.Stat(filepath.Join(dir, managersFile)); err == nil {
		i.contact = st.ModTime()
	}
	return i, nil
}

// take verifies the chain of id, and makes id and key the node's current identity. The caller holds
// i.mu, unless i is not shared yet.
func (i *identity) take(id autolock.Identity, to *autolock.Recipient, key crypto.Signer) error {
	const op = "reading the node's chain"
	chain := make([]*x509.Certificate, len(id.Chain))
	for k, der := range id.Chain {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return warden.Recode(warden.CodeCorrupt, op, err)
		}
		chain[k] = c
	}
	if len(chain) < 2 {
		return warden.Errorf(warden.CodeCorrupt, op, "want leaf, issuing CA and root, got %d certificates", len(chain))
	}
	root := chain[len(chain)-1]
	now := time.Now()
	// Tolerate a clock that is behind. Handshakes will report the problem, and the clock may be
	// corrected while the daemon runs.
	for _, c := range chain {
		if c.NotBefore.After(now) {
			now = c.NotBefore
		}
	}
	leaf, err := ca.Verify(chain, root, ca.VerifyOptions{Now: now, AllowExpiredFor: 1 << 62})
	if err != nil {
		return warden.Wrap(op, err)
	}
	if leaf.NodeID != id.NodeID || leaf.ClusterID != id.ClusterID {
		return warden.Errorf(warden.CodeForeign, op, "the leaf belongs to node %s of cluster %s", leaf.NodeID, leaf.ClusterID)
	}
	i.root, i.leaf = root, leaf
	i.hold(id, to)
	i.cert = &tls.Certificate{Certificate: id.Chain, PrivateKey: key, Leaf: chain[0]}
	return nil
}

// hold records the content of the key file in memory and updates the sealer. The caller holds i.mu,
// unless i is not shared yet.
func (i *identity) hold(id autolock.Identity, to *autolock.Recipient) {
	i.id, i.recipient, i.held = id, to, time.Now()
	if id.HostKey == nil || id.HostKey == i.spare {
		i.spare, i.bridge = nil, id.HostKey
	}
	switch {
	case id.Keyring == nil:
		i.sealer = nil
	case i.sealer == nil:
		i.sealer = autolock.NewSealer(id.Keyring)
	default:
		i.sealer.Swap(id.Keyring)
	}
}

// writeIdentity writes the identity durably. It writes the key file first, because the certificate
// file is only a copy.
func writeIdentity(dir string, id autolock.Identity, recipient *autolock.Recipient) error {
	if err := durable.MkdirPrivate(filepath.Join(dir, identityDir)); err != nil {
		return err
	}
	if err := autolock.WriteKeyFile(filepath.Join(dir, keyFile), id, recipient); err != nil {
		return err
	}
	return writeCert(dir, id.Chain)
}

// writeIdentityFile writes a private file in identityDir, and creates that folder if it is missing.
// Like managersFile, name is relative to the state directory dir.
func writeIdentityFile(dir, name string, data []byte) error {
	if err := durable.MkdirPrivate(filepath.Join(dir, identityDir)); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, name), data, 0o600)
}

// writeCert writes the chain to certFile for people and tools, unless the file has this content
// already.
func writeCert(dir string, chain [][]byte) error {
	var b bytes.Buffer
	for _, der := range chain {
		if err := pem.Encode(&b, &pem.Block{Type: "CERTIFICATE", Bytes: der}); err != nil {
			return err
		}
	}
	if has, _ := os.ReadFile(filepath.Join(dir, certFile)); bytes.Equal(has, b.Bytes()) {
		return nil
	}
	return durable.WriteFile(filepath.Join(dir, certFile), b.Bytes(), 0o644)
}

func (i *identity) certificate() *tls.Certificate {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.cert
}

// trust returns the CAs that this node verifies managers against, according to its own root and the
// list l.
func (i *identity) trust(l *api.ManagerList) ca.Trust {
	i.mu.Lock()
	defer i.mu.Unlock()
	return peers.Trust(i.id.ClusterID, i.root, l)
}

func (i *identity) keyHandovers() [][]byte {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.handovers
}

func (i *identity) ownRoot() *x509.Certificate {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.root
}

func (i *identity) now() (autolock.Identity, ca.Identity) {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.id, i.leaf
}

func (i *identity) isSealedWorker() bool {
	id, _ := i.now()
	return id.IsSealedWorker()
}

// renew creates the node's next key and returns a CSR for it. The key exists only in memory until
// install stores it.
func (i *identity) renew() ([]byte, error) {
	key, err := ca.NewKey()
	if err != nil {
		return nil, err
	}
	csr, err := ca.NewCSR(key)
	if err != nil {
		return nil, err
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.pending = key
	return csr, nil
}

// install stores a leaf for the pending key and wipes the old key. The leaf is durable when install
// returns. The result reports whether the node has become a manager or has stopped being one.
//
// The request carries the cluster's lock state. A new manager's key file is sealed according to
// that state from its first write (I9). An existing manager applies a newer lock state in the same
// write, so that a new key is never sealed to an unlock key that the cluster has replaced. An older
// lock state is ignored. After a demotion, the file is sealed to workerKey, unless that is nil.
func (i *identity) install(r *api.InstallRequest, workerKey *autolock.HostKey) (roleChanged bool, err error) {
	const op = "installing a leaf"
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.pending == nil {
		return false, warden.Errorf(warden.CodeInvalid, op, "no renewal is pending")
	}
	if len(r.Chain) < 2 || len(r.Chain) > warden.ChainMax {
		return false, warden.Errorf(warden.CodeInvalid, op, "%d certificates", len(r.Chain))
	}
	if !r.GetManagers().Leads(i.root.Raw, r.Chain[len(r.Chain)-1]) {
		return false, warden.Errorf(warden.CodeWrongRoot, op, "the chain ends in another root")
	}
	chain := make([]*x509.Certificate, len(r.Chain))
	for k, der := range r.Chain {
		if chain[k], err = x509.ParseCertificate(der); err != nil {
			return false, warden.Recode(warden.CodeInvalid, op, err)
		}
	}
	root := chain[len(chain)-1]
	leaf, err := ca.Verify(chain, root, ca.VerifyOptions{Now: time.Now()})
	if err != nil {
		return false, warden.Wrap(op, err)
	}
	hash, err := ca.KeyHash(i.pending.Public())
	if err != nil {
		return false, err
	}
	switch {
	case leaf.KeyHash != hash:
		return false, warden.Errorf(warden.CodeWrongKey, op, "the leaf is not for the key that this node made for it")
	case leaf.NodeID != i.id.NodeID || leaf.ClusterID != i.id.ClusterID:
		return false, warden.Errorf(warden.CodeForeign, op, "the leaf names node %s of cluster %s", leaf.NodeID, leaf.ClusterID)
	}
	if i.id.Guarded {
		if err := checkPlace(i.leaf.Zone, leaf.Role, leaf.Zone); err != nil {
			return false, err
		}
	}
	next := i.id
	next.Role, next.Chain, next.KeyWasClear = leaf.Role, r.Chain, false
	if next.Key, err = keyBytes(i.pending); err != nil {
		return false, err
	}
	to := i.recipient
	if leaf.Role == ca.RoleManager {
		want, err := lockOf(r.Lock)
		if err != nil {
			return false, warden.Wrap(op, err)
		}
		switch {
		case next.Keyring == nil:
			if next.Keyring, err = autolock.NewKeyring(); err != nil {
				return false, err
			}
			next.HostKey, next.LockGeneration, next.DEKGeneration, to = nil, want.generation, want.dek, want.to
		case want.ahead(i.id, i.recipient):
			if next, err = i.relocked(next, want); err != nil {
				return false, warden.Wrap(op, err)
			}
			to = want.to
		}
	} else if i.id.Role == ca.RoleManager {
		next.Keyring, next.HostKey, next.LockGeneration, next.DEKGeneration, to = nil, workerKey, 0, 0, nil
	}
	promoted := leaf.Role == ca.RoleManager && i.id.Role != ca.RoleManager
	demoted := leaf.Role != ca.RoleManager && i.id.Role == ca.RoleManager
	var handovers [][]byte
	if leaf.Role == ca.RoleManager && !promoted {
		if handovers, err = i.handOver(hash); err != nil {
			return false, warden.Wrap(op, err)
		}
	}
	// If the root changes, store the list of managers first. Without the list, a node under the new
	// root would not know the old root, which some managers may still use.
	if !root.Equal(i.root) {
		if err := i.keepManagers(r.Managers); err != nil {
			return false, warden.Wrap(op, err)
		}
	}
	if promoted {
		if err := markNewManager(i.dir); err != nil {
			return false, warden.Wrap(op, err)
		}
	}
	if err := writeIdentity(i.dir, next, to); err != nil {
		return false, warden.Wrap(op, err)
	}
	old := i.id.Key
	if err := i.take(next, to, i.pending); err != nil {
		return false, err
	}
	old.Wipe()
	i.pending, i.handovers = nil, handovers
	return promoted || demoted, nil
}

func keyBytes(key crypto.Signer) (sensitive.Bytes, error) {
	der, err := ca.MarshalKey(key)
	return sensitive.New(der), err
}

// recipientOf returns the recipient to seal the key file to, or nil if autolock is off. It returns
// CodeInvalid if autolock is on and the recipient is missing or would protect nothing, so that a
// manager's key is never written unencrypted in that case.
func recipientOf(l *api.LockState) (*autolock.Recipient, error) {
	if l == nil {
		return nil, warden.Errorf(warden.CodeInvalid, "reading the lock state", "it is missing")
	}
	if !l.Autolock {
		return nil, nil
	}
	r, err := autolock.ParseRecipient(l.Recipient)
	if err != nil {
		return nil, warden.Wrap("reading the lock state", err)
	}
	return &r, nil
}

// setManagers stores the list of managers if the list has changed. The most recently received list
// wins, whatever its index. Otherwise a manager could freeze the list for ever by claiming a huge
// index.
func (i *identity) setManagers(l *api.ManagerList) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.contact = time.Now()
	if l == nil || len(l.Managers) == 0 || proto.Equal(l, i.managers) {
		return nil
	}
	// Ignore the list of a manager that has not learned of the root rotation yet.
	if i.managers.HasRoot(i.root.Raw) && !l.HasRoot(i.root.Raw) {
		return nil
	}
	i.managers = l
	return writeManagers(i.dir, l)
}

// readManagers returns the stored list of managers. On error it returns an empty list, not nil.
func readManagers(dir string) (*api.ManagerList, error) {
	l := &api.ManagerList{}
	b, err := os.ReadFile(filepath.Join(dir, managersFile))
	if err != nil {
		return l, err
	}
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, l); err != nil {
		return &api.ManagerList{}, errors.New("the file is cut short or damaged")
	}
	return l, nil
}

func writeManagers(dir string, l *api.ManagerList) error {
	b, err := protojson.MarshalOptions{Multiline: true}.Marshal(l)
	if err != nil {
		return err
	}
	return writeIdentityFile(dir, managersFile, b)
}

// manager returns the entry for the manager id in the stored list, or nil.
func (i *identity) manager(id string) *api.ManagerInfo {
	i.mu.Lock()
	defer i.mu.Unlock()
	return infoOf(i.managers, id)
}

func infoOf(l *api.ManagerList, id string) *api.ManagerInfo {
	if k := slices.IndexFunc(l.GetManagers(), func(x *api.ManagerInfo) bool { return x.NodeId == id }); k >= 0 {
		return l.Managers[k]
	}
	return nil
}

// moved stores a new address for one manager. The address holds until a manager sends a new list.
func (i *identity) moved(to *api.ManagerInfo) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	next := api.Clone(i.managers)
	next.Managers = append(slices.DeleteFunc(next.Managers, func(x *api.ManagerInfo) bool { return x.NodeId == to.NodeId }), to)
	if err := i.keepManagers(next); err != nil {
		return err
	}
	// The next start reads the file's time as the time of the last contact. Storing a new address
	// is no contact, so the file keeps its time.
	return os.Chtimes(filepath.Join(i.dir, managersFile), i.contact, i.contact)
}

// keepManagers writes the list to disk, and then makes it the current list. i.mu is held.
func (i *identity) keepManagers(l *api.ManagerList) error {
	if err := writeManagers(i.dir, l); err != nil {
		return err
	}
	i.managers = l
	return nil
}

// known returns the list of managers. stale reports whether the last contact was so long ago that
// all their keys may have changed.
func (i *identity) known() (l *api.ManagerList, stale bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.managers, i.stale()
}

// stale reports whether the pin is loose. i.mu is held.
func (i *identity) stale() bool { return time.Since(i.contact).Abs() > warden.PinStale }

// looseAt returns when the pin becomes loose, unless the node hears from a manager before.
func (i *identity) looseAt() time.Time {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.contact.Add(warden.PinStale)
}

// heard records a contact with a manager whose key is pinned.
func (i *identity) heard() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.contact = time.Now()
}

// keepTight records a heartbeat of the session. A session sends the list of managers only when the
// list changes, so the pin would otherwise be loose as soon as a quiet session breaks. A loose pin
// stays loose until a list arrives, because its keys may all be outdated. keepTight does not block:
// while a file is being written, it leaves the record to the next heartbeat.
func (i *identity) keepTight() {
	if !i.mu.TryLock() {
		return
	}
	defer i.mu.Unlock()
	if !i.stale() {
		i.contact = time.Now()
	}
}

// heartbeats is an agent.Offline that also tells the identity of each heartbeat.
type heartbeats struct {
	agent.Offline
	identity *identity
}

func (h heartbeats) Heard() {
	h.Offline.Heard()
	h.identity.keepTight()
}
