// Package backupkey makes and parses the keys of backups: the private keys that people keep, and
// the public recipients in the cluster's record. All of them are ordinary age or SSH keys. The
// package does no I/O, and no error quotes a key.
package backupkey

import (
	"bytes"
	"errors"

	"filippo.io/age"
	"filippo.io/age/agessh"
	"golang.org/x/crypto/ssh"

	"warden"
	"warden/api"
	"warden/internal/lazy"
	"warden/internal/sensitive"
)

// FromSecret returns the ID and the text of the post-quantum age key whose seed is the 32 bytes of
// secret. Shares depend on this derivation, so it never changes.
func FromSecret(secret []byte) (id string, text sensitive.Bytes, err error) {
	raw := bech32("age-secret-key-pq-", secret)
	key, err := age.ParseHybridIdentity(string(raw))
	if err != nil {
		return "", text, warden.Errorf(warden.CodeInternal, "making a backup key", "age does not accept the key")
	}
	return IDOf(key), sensitive.New(raw), nil
}

// RecipientOf returns the public half of an age key, or "" for a key of another type.
func RecipientOf(key age.Identity) string {
	switch key := key.(type) {
	case *age.HybridIdentity:
		return key.Recipient().String()
	case *age.X25519Identity:
		return key.Recipient().String()
	}
	return ""
}

// IDOf returns the ID of an age key, or "" for a key of another type.
func IDOf(key age.Identity) string {
	if public := RecipientOf(key); public != "" {
		return api.BackupKeyID(public)
	}
	return ""
}

// keyText finds the private keys in a text that may also hold other things, such as an unlock key.
var keyText = lazy.Regexp(`(?s)AGE-SECRET-KEY-\S*|-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:PRIVATE KEY-----|$)`)

// Parse returns the private keys of age and SSH in text, and at least one. An encrypted SSH key
// calls passphrase when a file turns out to need the key. Errors: CodeInvalid.
func Parse(text []byte, passphrase func() ([]byte, error)) (keys []age.Identity, _ error) {
	for _, found := range keyText().FindAll(text, -1) {
		if found[0] == '-' {
			key, err := parseSSH(bytes.Clone(found), passphrase)
			if err != nil {
				return nil, invalid("the private key is damaged, or is not an Ed25519 or RSA key of OpenSSH")
			}
			keys = append(keys, key)
			continue
		}
		parsed, err := age.ParseIdentities(bytes.NewReader(found))
		if err != nil {
			return nil, invalid("the backup key is mistyped or incomplete")
		}
		keys = append(keys, parsed...)
	}
	switch {
	case len(keys) > 0:
		return keys, nil
	case bytes.Contains(text, []byte("WDNKEY-")):
		return nil, invalid("the given key is an unlock key; backups have their own key, which begins with AGE-SECRET-KEY-")
	case bytes.Contains(text, []byte("AGE-PLUGIN-")):
		return nil, invalid("the given key needs a plugin of age, which Warden does not run")
	case IsRecipient(string(text)):
		return nil, invalid("the given key is a public key, and only the private key opens a backup")
	}
	return nil, invalid("no key was given: a backup key begins with AGE-SECRET-KEY-, and a share with WDNSHR-")
}

func parseSSH(text []byte, passphrase func() ([]byte, error)) (age.Identity, error) {
	key, err := agessh.ParseIdentity(text)
	missing, ok := errors.AsType[*ssh.PassphraseMissingError](err)
	if !ok || missing.PublicKey == nil {
		return key, err
	}
	key, err = agessh.NewEncryptedSSHIdentity(missing.PublicKey, text, passphrase)
	return encryptedSSH{key}, err
}

// encryptedSSH gives a wrong passphrase a code, so that nobody takes it for a damaged backup.
type encryptedSSH struct{ age.Identity }

func (k encryptedSSH) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	fileKey, err := k.Identity.Unwrap(stanzas)
	if errors.Is(err, age.ErrIncorrectIdentity) {
		return nil, err
	}
	return fileKey, warden.Recode(warden.CodeInvalid, "opening the SSH key", err)
}
