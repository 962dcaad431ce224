package guard

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/hpke"
	"crypto/rand"
	"crypto/sha256"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/sensitive"
)

const (
	seedBytes  = 32
	keyIDBytes = 8
	keysMax    = 64 // keys in one file
)

// Keys holds the zone keys of one zone: the newest key, and the older keys that secrets may still
// need. A host belongs to a guarded zone because it has them. Safe for concurrent use.
type Keys struct {
	zone string
	all  []*zoneKey // oldest first; never empty
}

// zoneKey is a random seed, from which HKDF derives one key for each purpose.
type zoneKey struct {
	seed    sensitive.Bytes
	opening hpke.PrivateKey
	public  *api.ZonePublicKey
}

// NewKeys returns the first zone key of a zone.
func NewKeys(zone string) (*Keys, error) { return (&Keys{zone: zone}).Rotated() }

// Rotated returns the keys together with a new one. Errors: CodeTooLarge.
func (k *Keys) Rotated() (*Keys, error) {
	seed := make([]byte, seedBytes)
	rand.Read(seed)
	return k.with(seed)
}

// Room returns how many more keys a file can hold.
func (k *Keys) Room() int { return keysMax - len(k.all) }

// with returns the keys together with the key of the seed, and takes the seed over.
func (k *Keys) with(seed []byte) (*Keys, error) {
	if len(k.all) >= keysMax {
		return nil, warden.Hint(tooLarge("a zone key file holds at most %d keys", keysMax), "delete the lines of the oldest keys, if no secret needs them")
	}
	z := &zoneKey{seed: sensitive.New(seed)}
	err := z.derive("secrets", func(key []byte) (err error) {
		z.opening, err = hpke.MLKEM768X25519().DeriveKeyPair(key)
		return err
	})
	if err != nil {
		return nil, err
	}
	z.public = &api.ZonePublicKey{Sealing: z.opening.PublicKey().Bytes()}
	err = z.signing(func(key ed25519.PrivateKey) { z.public.Verifying = key.Public().(ed25519.PublicKey) })
	return &Keys{zone: k.zone, all: append(slices.Clip(k.all), z)}, err
}

// derive lends the key for one purpose to use.
func (z *zoneKey) derive(purpose string, use func(key []byte) error) error {
	return z.seed.Use(func(seed []byte) error {
		key, err := hkdf.Key(sha256.New, seed, nil, "warden zone key v1 "+purpose, seedBytes)
		if err != nil {
			return err
		}
		defer clear(key)
		return use(key)
	})
}

func (z *zoneKey) signing(use func(ed25519.PrivateKey)) error {
	return z.derive("statements", func(seed []byte) error {
		key := ed25519.NewKeyFromSeed(seed)
		defer clear(key)
		use(key)
		return nil
	})
}

// Zone returns the name of the zone.
func (k *Keys) Zone() string { return k.zone }

// Public returns the public half of the newest key.
func (k *Keys) Public() *api.ZonePublicKey { return k.all[len(k.all)-1].public }

// IDs returns the IDs of the keys, oldest first.
func (k *Keys) IDs() (ids []string) {
	for _, z := range k.all {
		ids = append(ids, KeyID(z.public))
	}
	return ids
}

// Has reports whether one of the keys has this public half.
func (k *Keys) Has(public *api.ZonePublicKey) bool { return k.find(public) != nil }

func (k *Keys) find(public *api.ZonePublicKey) *zoneKey {
	for _, z := range k.all {
		if proto.Equal(z.public, public) {
			return z
		}
	}
	return nil
}

// Tunnel returns WireGuard's preshared key for the zone key with this public half. Errors:
// CodeWrongKey.
func (k *Keys) Tunnel(public *api.ZonePublicKey) (preshared []byte, err error) {
	z := k.find(public)
	if z == nil {
		return nil, lacksKey(KeyID(public))
	}
	err = z.derive("tunnels", func(key []byte) error {
		preshared = bytes.Clone(key)
		return nil
	})
	return preshared, err
}

func lacksKey(id string) error {
	return warden.Hint(warden.Errorf(warden.CodeWrongKey, "", "this host does not have zone key %s", id), "run `wardenctl swarm guard --key FILE` on the host")
}

// KeyID returns the name of a zone key, for people and for the header of a ciphertext.
func KeyID(public *api.ZonePublicKey) string {
	return Sum(slices.Concat(public.GetSealing(), public.GetVerifying())).String()[:2*keyIDBytes]
}

func checkPublicKey(public *api.ZonePublicKey) error {
	if _, err := hpke.MLKEM768X25519().NewPublicKey(public.GetSealing()); err != nil || len(public.GetVerifying()) != ed25519.PublicKeySize {
		return invalid("the public zone key is malformed")
	}
	return nil
}
