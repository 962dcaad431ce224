package autolock

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"slices"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/nacl/box"

	"warden"
	"warden/internal/durable"
	"warden/internal/keyset"
	"warden/internal/sensitive"
)

// The roles that a key file can have. The OU of the certificate names the same role.
const (
	roleWorker  = "worker"
	roleManager = "manager"
)

const unlockHint = "run wardenctl swarm unlock"

// Identity is the content of a node's key file: who the node is, and the keys that prove it.
type Identity struct {
	ClusterID, NodeID string
	Role              string          // "worker" or "manager", as in the leaf
	Key               sensitive.Bytes // the node key, as x509.MarshalPKCS8PrivateKey encodes it
	Chain             [][]byte        // leaf, issuing, root; DER
	Keyring           *Keyring        // the DEK; managers only

	// LockGeneration and DEKGeneration are the generations of the cluster's lock and DEKs that this
	// file is up to date with. They are 0 for workers. In a sealed file they are authenticated.
	LockGeneration, DEKGeneration uint64

	// HostKey also opens a manager's sealed file, unless it is nil. A manager's file that is not
	// sealed has none. A worker's file is sealed if it has one.
	HostKey *HostKey

	// Guarded is set for a node of a guarded zone, which is always a worker.
	Guarded bool

	// Only the file of a sealed worker stores these two fields. ZoneKeys is the content of a
	// guarded node's zone key file. KeyWasClear says that an earlier file had the same Key in
	// clear.
	ZoneKeys    sensitive.Bytes
	KeyWasClear bool
}

// IsSealedWorker reports whether only the host key opens the file of this identity.
func (id Identity) IsSealedWorker() bool { return id.Role == roleWorker && id.HostKey != nil }

// KeyFile is a parsed key file. If the file is locked, its fields are not authenticated until
// Unlock succeeds.
type KeyFile struct {
	ClusterID, NodeID, Role string
	Chain                   [][]byte
	Locked                  bool
	Guarded                 bool
	// ID of the unlock key that opens the file; "" unless a manager is Locked
	KeyID string

	path      string    // for messages; "" if it was not read from a file
	identity  Identity  // lacks its keys if Locked
	recipient Recipient // set only if Locked; for a worker, its host key
	box       []byte    // the sealed keys; set only if a manager is Locked
	hostBox   []byte    // the same keys, sealed to identity.HostKey
}

// WriteKeyFile atomically writes id to path with mode 0600. After a crash, either the old file or
// the new one exists. If to is not nil, the keys are sealed to that recipient and the file reveals
// no secret. A worker has no keyring, and its file is sealed only to its host key. ReadKeyFile is
// the inverse.
//
// Errors: CodeInvalid and CodeForeign if the parts of id do not belong together, by the same checks
// as in ReadKeyFile; the errors of durable.WriteFile, after which the file may or may not have been
// written.
func WriteKeyFile(path string, id Identity, to *Recipient) error {
	data, err := formatKeyFile(id, to)
	if err != nil {
		return warden.Wrap("writing key file "+path, err)
	}
	defer clear(data)
	return durable.WriteFile(path, data, 0o600)
}

// ReadKeyFile reads the key file at path. Every error names the file and a remedy.
//
// Errors: CodePermissions if other users can open the file; CodeNotFound, which matches
// fs.ErrNotExist; CodeCorrupt and CodeForeign if the file is damaged or its parts do not belong
// together; CodeUnsupported if a newer version wrote it.
func ReadKeyFile(path string) (*KeyFile, error) {
	data, err := durable.ReadPrivate(path, warden.KeyFileMax)
	if warden.CodeOf(err) == warden.CodeTooLarge {
		err = warden.Recode(warden.CodeCorrupt, "", err)
	}
	if err != nil {
		return nil, explain(path, err)
	}
	defer clear(data)
	file, err := ParseKeyFile(data)
	if err != nil {
		return nil, explain(path, err)
	}
	file.path = path
	return file, nil
}

// explain adds the file's name to err, and a hint for recovery if the file is damaged.
func explain(path string, err error) error {
	switch warden.CodeOf(err) {
	case warden.CodeCorrupt, warden.CodeForeign:
		err = warden.Hint(err, restoreHint(path))
	}
	return warden.Wrap("reading key file "+path, err)
}

func restoreHint(path string) string {
	if path == "" {
		path = "the key file"
	}
	return "restore " + path + " from a backup of this node; " +
		"or replace the node as \"Damaged files\" in the manual says, which keeps its volumes"
}

// Recipient returns the public key that a manager's locked file is sealed to, or nil for any other
// file. The value is not authenticated until Unlock succeeds.
func (f *KeyFile) Recipient() *Recipient {
	if !f.Locked || f.Role != roleManager {
		return nil
	}
	to := f.recipient
	return &to
}

// Identity returns the content of a file that is not locked. The results of all calls share their
// keys, so wiping one result wipes all. Errors: CodeLocked.
func (f *KeyFile) Identity() (Identity, error) {
	if f.identity.IsSealedWorker() {
		return Identity{}, warden.Errorf(warden.CodeLocked, "reading the keys of node "+f.NodeID, "they are sealed to its host")
	}
	if f.Locked {
		return Identity{}, warden.Hint(warden.Errorf(warden.CodeLocked, "reading the keys of node "+f.NodeID,
			"they are locked with the unlock key whose ID is %s", f.KeyID), unlockHint)
	}
	return f.identity, nil
}

// Unlock opens a locked file. The caller wipes the unlock key afterwards.
//
// Errors: CodeWrongUnlock, with the ID of the right key in the hint; CodeForeign if the sealed part
// was made for another node, certificate or unlock key than the unencrypted part names;
// CodeCorrupt; CodeInvalid if the file is not locked with an unlock key.
func (f *KeyFile) Unlock(key UnlockKey) (Identity, error) {
	op := "unlocking node " + f.NodeID
	if f.Recipient() == nil {
		return Identity{}, warden.Errorf(warden.CodeInvalid, op, "it is not locked with an unlock key")
	}
	if key.recipient != f.recipient {
		return Identity{}, warden.Hint(warden.Errorf(warden.CodeWrongUnlock, op, "the given key, whose ID is %s, does not match", key.recipient.KeyID()),
			"this manager needs the unlock key whose ID is "+f.KeyID+". That key was current when the manager last wrote its key file")
	}
	id, err := f.open(f.box, key)
	switch warden.CodeOf(err) {
	case warden.CodeCorrupt, warden.CodeForeign:
		err = warden.Hint(err, restoreHint(f.path))
	}
	return id, warden.Wrap(op, err)
}

// open opens a box and checks that its content matches the unencrypted part of the file. The
// check is needed because an anonymous box proves neither who made it nor for which file.
func (f *KeyFile) open(sealed []byte, key UnlockKey) (Identity, error) {
	const op = "opening the sealed identity"
	var plaintext []byte
	err := key.private.Use(func(private []byte) error {
		var ok bool
		plaintext, ok = box.OpenAnonymous(nil, sealed, (*[keySize]byte)(&key.recipient), (*[keySize]byte)(private))
		if !ok {
			return warden.Errorf(warden.CodeCorrupt, op, "authentication failed")
		}
		return nil
	})
	if err != nil {
		return Identity{}, err
	}
	defer clear(plaintext)
	id := f.identity
	rest, ok := bytes.CutPrefix(plaintext, binding(id, f.recipient))
	if !ok {
		return Identity{}, warden.Errorf(warden.CodeForeign, op, "it was sealed for a different node, certificate or unlock key than the file names")
	}
	var nodeKey, dek cryptobyte.String
	s := cryptobyte.String(rest)
	if !s.ReadUint24LengthPrefixed(&nodeKey) || !s.ReadUint24LengthPrefixed(&dek) || !s.Empty() {
		return Identity{}, warden.Errorf(warden.CodeCorrupt, op, "its fields do not parse")
	}
	return withKeys(id, nodeKey, dek)
}

// seal is the inverse of open. bound is the binding of the file.
func seal(bound, nodeKey, dek []byte, to Recipient) ([]byte, error) {
	const op = "sealing the identity"
	if err := to.check(); err != nil {
		return nil, err
	}
	b := cryptobyte.NewBuilder(bound)
	for _, field := range [][]byte{nodeKey, dek} {
		b.AddUint24LengthPrefixed(func(b *cryptobyte.Builder) { b.AddBytes(field) })
	}
	plaintext, err := b.Bytes()
	if err != nil {
		return nil, warden.Errorf(warden.CodeInternal, op, "its fields are too long")
	}
	defer clear(plaintext)
	sealed, err := box.SealAnonymous(nil, plaintext, (*[keySize]byte)(&to), rand.Reader)
	return sealed, warden.Recode(warden.CodeInternal, op, err)
}

// binding returns the prefix of the plaintext that ties the box to its file. The prefix consists of
// length-prefixed fields: purpose and format, cluster, node, role, key ID, recipient, the two
// generations unless both are 0, and the SHA-256 of each certificate.
//
// A host key adds a last field with its public half and the SHA-256 of its wrapped half. Without
// that field, whoever can write to the disk could plant a host key, and the next renewal would seal
// the DEK to it. For a sealed worker, the host key is also the recipient, and one more field has
// the headers of version 4.
func binding(id Identity, to Recipient) []byte {
	fields := [][]byte{[]byte("warden key file 1: node key and DEK"), []byte(id.ClusterID), []byte(id.NodeID), []byte(id.Role), []byte(to.KeyID()), to[:]}
	if id.LockGeneration != 0 || id.DEKGeneration != 0 {
		fields = append(fields, binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, id.LockGeneration), id.DEKGeneration))
	}
	for _, cert := range id.Chain {
		sum := sha256.Sum256(cert)
		fields = append(fields, sum[:])
	}
	if h := id.HostKey; h != nil {
		sum := sha256.Sum256(h.wrapped)
		fields = append(fields, slices.Concat(h.recipient[:], sum[:]))
	}
	if id.IsSealedWorker() {
		fields = append(fields, fmt.Appendf(nil, "guarded %t, key was clear %t", id.Guarded, id.KeyWasClear))
	}
	var b cryptobyte.Builder
	b.AddUint8(uint8(len(fields)))
	for _, field := range fields {
		b.AddUint16LengthPrefixed(func(b *cryptobyte.Builder) { b.AddBytes(field) })
	}
	return b.BytesOrPanic() // cannot overflow: IDs have 25 characters, hashes 32 bytes
}

// withKeys checks that the keys belong to id, and returns id with copies of them. For a
// worker, dek is empty or has the zone keys. Errors: CodeCorrupt, CodeForeign.
func withKeys(id Identity, nodeKey, dek []byte) (Identity, error) {
	leaf, err := checkClear(id)
	if err != nil {
		return Identity{}, err
	}
	if err := checkNodeKey(nodeKey, leaf); err != nil {
		return Identity{}, err
	}
	if id.Role == roleManager {
		set, err := keyset.Parse(dek)
		if err != nil {
			return Identity{}, err
		}
		id.Keyring = &Keyring{set}
	}
	if id.IsSealedWorker() && id.Guarded {
		if len(dek) == 0 {
			return Identity{}, warden.Errorf(warden.CodeCorrupt, "", "a guarded node needs its zone keys")
		}
		id.ZoneKeys = sensitive.New(bytes.Clone(dek))
	}
	id.Key = sensitive.New(bytes.Clone(nodeKey))
	return id, nil
}

// checkClear checks that the unencrypted parts of id agree: the role, the chain and the subject of
// the leaf. It returns the leaf. It does not verify signatures; package ca does that when the chain
// is used. Errors: CodeCorrupt, CodeForeign.
func checkClear(id Identity) (*x509.Certificate, error) {
	const op = "checking the certificates"
	if !warden.ValidID(id.ClusterID) || !warden.ValidID(id.NodeID) {
		return nil, warden.Errorf(warden.CodeCorrupt, op, "cluster or node ID is malformed")
	}
	if id.Role != roleWorker && id.Role != roleManager {
		return nil, warden.Errorf(warden.CodeCorrupt, op, "the role is neither worker nor manager")
	}
	if id.Role != roleManager && (id.LockGeneration != 0 || id.DEKGeneration != 0) {
		return nil, warden.Errorf(warden.CodeCorrupt, op, "only managers have lock generations")
	}
	if id.Guarded && id.Role != roleWorker {
		return nil, warden.Errorf(warden.CodeCorrupt, op, "a guarded node is never a manager")
	}
	if len(id.Chain) == 0 || len(id.Chain) > warden.ChainMax {
		return nil, warden.Errorf(warden.CodeCorrupt, op, "%d certificates, want 1 to %d", len(id.Chain), warden.ChainMax)
	}
	var leaf *x509.Certificate
	for i, der := range id.Chain {
		cert, err := x509.ParseCertificate(der)
		if err != nil || len(der) > warden.CertBytesMax {
			return nil, warden.Errorf(warden.CodeCorrupt, op, "certificate %d does not parse", i+1)
		}
		if i == 0 {
			leaf = cert
		}
	}
	name := leaf.Subject
	namesNode := name.CommonName == id.NodeID
	namesCluster := slices.Equal(name.Organization, []string{id.ClusterID})
	namesRole := slices.Equal(name.OrganizationalUnit, []string{id.Role})
	if !namesNode || !namesCluster || !namesRole {
		return nil, warden.Errorf(warden.CodeForeign, op, "the certificate does not belong to %s %s in cluster %s", id.Role, id.NodeID, id.ClusterID)
	}
	return leaf, nil
}

// checkNodeKey checks that der is the canonical encoding of the leaf's private key. Errors:
// CodeCorrupt, CodeForeign.
func checkNodeKey(der []byte, leaf *x509.Certificate) error {
	const op = "checking the node key"
	// The parser's error is not passed on, because it may quote the key.
	key, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return warden.Errorf(warden.CodeCorrupt, op, "it does not parse")
	}
	again, err := x509.MarshalPKCS8PrivateKey(key)
	defer clear(again)
	if err != nil || !bytes.Equal(again, der) {
		return warden.Errorf(warden.CodeCorrupt, op, "it does not have the encoding that Warden writes")
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return warden.Errorf(warden.CodeCorrupt, op, "it cannot sign")
	}
	public, ok := signer.Public().(interface{ Equal(crypto.PublicKey) bool })
	if !ok || !public.Equal(leaf.PublicKey) {
		return warden.Errorf(warden.CodeForeign, op, "it does not belong to the certificate")
	}
	return nil
}

// keysOf calls f with the unencrypted node key and DEK, which f must not retain. A sealed worker's
// zone keys take the place of the DEK. Errors: CodeInvalid if a manager has no keyring or a worker
// has one; the errors of f.
func keysOf(id Identity, f func(nodeKey, dek []byte) error) error {
	const op = "taking the keys of an identity"
	if (id.Keyring != nil) != (id.Role == roleManager) {
		return warden.Errorf(warden.CodeInvalid, op, "a manager must have a keyring, and a worker must not")
	}
	if id.IsSealedWorker() && id.Guarded {
		return id.ZoneKeys.Use(func(zoneKeys []byte) error {
			return id.Key.Use(func(nodeKey []byte) error { return f(nodeKey, zoneKeys) })
		})
	}
	var dek []byte
	if id.Keyring != nil {
		var err error
		dek, err = id.Keyring.set.Bytes()
		if err != nil {
			return err
		}
		defer clear(dek)
	}
	return id.Key.Use(func(nodeKey []byte) error { return f(nodeKey, dek) })
}
