package deploy

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"os"
	"path/filepath"

	"warden/api"
	"warden/guard"
	"warden/internal/durable"
)

// Memory is the path of a private folder with which a signer recognises the secrets that this user
// has sealed. Signers cannot open secrets. The empty Memory remembers nothing.
//
// Each file is named after the hash of a ciphertext, and holds a random key and the HMAC of the
// value. A reader of the file can test guesses of the value, so the folder is never shared. A lost
// file costs one needless rotation.
type Memory string

const digestKeyBytes = 32

// digest returns the content of a file: the key, followed by the HMAC.
func digest(key, value []byte) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write(value)
	return mac.Sum(key[:digestKeyBytes:digestKeyBytes])
}

func newDigest(value []byte) []byte {
	key := make([]byte, digestKeyBytes)
	rand.Read(key) // never fails
	return digest(key, value)
}

func (m Memory) path(line *api.ValueLine) string {
	return filepath.Join(string(m), guard.HashOf(line.Hash).String())
}

// compare reports whether a listed secret has the value, and whether the Memory can tell.
func (m Memory) compare(line *api.ValueLine, value []byte) (same, known bool) {
	if m == "" {
		return false, false
	}
	const size = digestKeyBytes + sha256.Size
	stored, err := durable.ReadPrivate(m.path(line), size)
	if err != nil || len(stored) != size {
		return false, false
	}
	return hmac.Equal(stored, digest(stored[:digestKeyBytes], value)), true
}

// Remember stores the digests of the secrets that the Edit has sealed. Call it before signing, so
// that a command that is interrupted later still recognises its values.
func (e *Edit) Remember() error {
	for _, v := range e.values {
		if v.digest == nil || e.memory == "" {
			continue
		}
		if err := durable.MkdirPrivate(string(e.memory)); err != nil {
			return err
		}
		if err := durable.WriteFile(e.memory.path(v.Line), v.digest, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// Forget is like Prune, and also deletes the digests of the Edit's own versions if the charter does
// not list them. Call it after a failure to sign, but not while a proposal awaits its signatures.
func (e *Edit) Forget() {
	listed := listedHashes(e.zone.Charter())
	for _, v := range e.values {
		if e.memory != "" && !listed[guard.HashOf(v.Line.Hash)] {
			os.Remove(e.memory.path(v.Line)) // A config has no digest.
		}
	}
	e.memory.Prune(e.zone)
}

// Prune deletes the digests of the versions that any signer has removed from the zone. It knows
// those versions by their ciphertexts, which stay in the guard folder.
func (m Memory) Prune(zone Zone) {
	listed := listedHashes(zone.Charter())
	files, _ := os.ReadDir(string(m)) // The user may never have sealed a secret.
	for _, file := range files {
		h, err := guard.ParsePin(file.Name())
		if err != nil || listed[h] {
			continue
		}
		if _, err := zone.Value(h); err == nil {
			os.Remove(filepath.Join(string(m), file.Name()))
		}
	}
}

func listedHashes(c *guard.Charter) map[guard.Hash]bool {
	listed := map[guard.Hash]bool{}
	for _, v := range c.Values() {
		listed[guard.HashOf(v.Hash)] = true
	}
	return listed
}
