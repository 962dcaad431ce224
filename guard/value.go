package guard

import (
	"bytes"
	"crypto/hpke"
	"fmt"

	"warden"
	"warden/api"
	"warden/internal/sensitive"
)

// A ciphertext is the ID of a zone key, followed by one HPKE message (RFC 9180).
const (
	headerBytes = 2 * keyIDBytes
	// sealOverhead counts the header, the encapsulated key and the tag.
	sealOverhead = headerBytes + 1120 + 16
)

// binding keeps a ciphertext from being listed under another name, version or zone.
func binding(zone string, line *api.ValueLine) []byte {
	return fmt.Appendf(nil, "warden guarded secret v1 %s %s %d", zone, line.Name, line.Version)
}

func seal(zone string, public *api.ZonePublicKey, line *api.ValueLine, plaintext []byte) ([]byte, error) {
	if most := warden.SecretBytesMax - sealOverhead; len(plaintext) > most {
		return nil, tooLarge("the value has %d bytes; the limit in a guarded zone is %d", len(plaintext), most)
	}
	key, err := hpke.MLKEM768X25519().NewPublicKey(public.GetSealing())
	if err != nil {
		return nil, invalid("the public zone key is malformed")
	}
	sealed, err := hpke.Seal(key, hpke.HKDFSHA256(), hpke.ChaCha20Poly1305(), binding(zone, line), plaintext)
	if err != nil {
		return nil, err
	}
	return append([]byte(KeyID(public)), sealed...), nil
}

// SealedTo returns the ID of the zone key that a secret's ciphertext names, or "".
func SealedTo(ciphertext []byte) string {
	if len(ciphertext) < sealOverhead || len(bytes.Trim(ciphertext[:headerBytes], "0123456789abcdef")) > 0 {
		return ""
	}
	return string(ciphertext[:headerBytes])
}

// OpenedSize returns the size of the secret in a ciphertext, in bytes.
func OpenedSize(ciphertext []byte) int { return max(0, len(ciphertext)-sealOverhead) }

// Open checks that stored is what the line lists, and returns the value of the secret or config.
// Anybody can seal to the public key, so only the hash proves who chose the value. The caller must
// wipe the result. Errors: CodeUnauthentic, CodeWrongKey.
func (k *Keys) Open(line *api.ValueLine, stored []byte) (sensitive.Bytes, error) {
	op := fmt.Sprintf("opening version %d of %s %s", line.GetVersion(), Noun(line.GetConfig()), line.GetName())
	if Sum(stored) != HashOf(line.GetHash()) {
		return sensitive.Bytes{}, warden.Wrap(op, unauthentic("the manager sent a value that the signers have not signed"))
	}
	if line.Config {
		return sensitive.New(bytes.Clone(stored)), nil
	}
	for _, z := range k.all {
		if KeyID(z.public) != SealedTo(stored) {
			continue
		}
		value, err := hpke.Open(z.opening, hpke.HKDFSHA256(), hpke.ChaCha20Poly1305(), binding(k.zone, line), stored[headerBytes:])
		if err != nil {
			return sensitive.Bytes{}, warden.Wrap(op, unauthentic("the value was sealed for another name, version or zone"))
		}
		return sensitive.New(value), nil
	}
	return sensitive.Bytes{}, warden.Wrap(op, lacksKey(SealedTo(stored)))
}
