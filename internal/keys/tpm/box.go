// Package tpm makes and opens boxes. A box is data that is encrypted to the endorsement key of one
// TPM 2. Anybody who has the public key can make a box, and only that TPM opens it.
//
// A box is one word: "WDNBOX-1-", the ID of the endorsement key, "-", and base64url of three parts.
// The first two are the output of TPM2_MakeCredential for a random AES-256 key, each with a length
// of two bytes. The third is the data under AES-GCM with that key.
//
// A box proves nothing about who made it. It depends on no PCR, password or persistent object, so
// it survives firmware updates, power cuts and TPM2_Clear. Whoever may use the TPM can open it.
//
// References: TPM 2.0 Library, Part 1, "Credential Protection"; TCG EK Credential Profile,
// templates L-1 and L-2.
package tpm

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"slices"

	"github.com/google/go-tpm/tpm2"
	"golang.org/x/crypto/cryptobyte"

	"warden"
	"warden/internal/textfile"
)

const (
	// DataMax bounds the content of a box, in bytes.
	DataMax = 64 << 10
	// FileMax bounds a file of boxes, in bytes. A join sends two such files in one message.
	FileMax = 2_000_000

	boxWord   = "WDNBOX-"
	boxPrefix = boxWord + "1-"
)

// anchor is the object that TPM2_ActivateCredential needs beside the endorsement key. It holds no
// secret, and is the same for all TPMs. NoDA keeps it usable while a TPM is in lockout.
func anchor() (tpm2.TPMTPublic, tpm2.TPMTSensitive) {
	seed, data := make([]byte, sha256.Size), []byte("warden box 1")
	unique := sha256.Sum256(slices.Concat(seed, data))
	public := tpm2.TPMTPublic{
		Type: tpm2.TPMAlgKeyedHash, NameAlg: tpm2.TPMAlgSHA256,
		ObjectAttributes: tpm2.TPMAObject{UserWithAuth: true, NoDA: true},
		Unique:           tpm2.NewTPMUPublicID(tpm2.TPMAlgKeyedHash, &tpm2.TPM2BDigest{Buffer: unique[:]}),
	}
	private := tpm2.TPMTSensitive{
		SensitiveType: tpm2.TPMAlgKeyedHash, SeedValue: tpm2.TPM2BDigest{Buffer: seed},
		Sensitive: tpm2.NewTPMUSensitiveComposite(tpm2.TPMAlgKeyedHash, &tpm2.TPM2BSensitiveData{Buffer: data}),
	}
	return public, private
}

// Seal returns a box with the data. It needs no TPM. Errors: CodeTooLarge, CodeInternal.
func (k *Key) Seal(data []byte) ([]byte, error) {
	const op = "sealing to a TPM"
	if len(data) > DataMax {
		return nil, warden.Errorf(warden.CodeTooLarge, op, "a box holds at most %d bytes", DataMax)
	}
	public, _ := anchor()
	name, err := tpm2.ObjectName(&public)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	dataKey := make([]byte, 32)
	rand.Read(dataKey)
	defer clear(dataKey)
	credential, secret, err := tpm2.CreateCredential(rand.Reader, k.to, name.Buffer, dataKey)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	aead, err := newAEAD(dataKey)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	var b cryptobyte.Builder
	for _, part := range [][]byte{credential, secret} {
		b.AddUint16LengthPrefixed(func(b *cryptobyte.Builder) { b.AddBytes(part) })
	}
	b.AddBytes(aead.Seal(nil, nil, data, nil))
	return base64.RawURLEncoding.AppendEncode([]byte(boxPrefix+k.ID()+"-"), b.BytesOrPanic()), nil
}

func newAEAD(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// Boxes are the boxes of a file, without their prefix. They are not parsed yet, so a damaged box
// harms only the host that it is for.
type Boxes [][]byte

// Find returns the boxes of a text, or nil. It ignores all other words, and comments that begin
// with #. Pure.
func Find(text []byte) (boxes Boxes) {
	text = textfile.Decode(text)
	defer clear(text) // A text without boxes may be a secret.
	for line := range bytes.FieldsFuncSeq(text, func(r rune) bool { return r == '\n' || r == '\r' }) {
		line, _, _ = bytes.Cut(line, []byte("#"))
		for word := range bytes.FieldsSeq(line) {
			if box, found := bytes.CutPrefix(bytes.Trim(word, "\"'\ufeff"), []byte(boxWord)); found {
				boxes = append(boxes, bytes.Clone(box))
			}
		}
	}
	return boxes
}

// to returns what follows the key ID in the boxes whose key ID begins with id.
func (all Boxes) to(id string) (bodies [][]byte) {
	for _, box := range all {
		if body, found := bytes.CutPrefix(box, []byte(boxPrefix[len(boxWord):]+id+"-")); found {
			bodies = append(bodies, body)
		}
	}
	return slices.CompactFunc(bodies, bytes.Equal)
}

// box has the parts of one box.
type box struct{ credential, secret, sealed cryptobyte.String }

var errDamaged = warden.Hint(warden.Errorf(warden.CodeCorrupt, "", "the box for this host's TPM is cut short or damaged"),
	"copy the output of `wardenctl seal` again: each box is one long line")

// pick returns the box for the key with this ID, or nil if there is none. Errors: CodeCorrupt,
// CodeInvalid. Pure.
func (all Boxes) pick(id string) (*box, error) {
	bodies := all.to(id)
	if len(bodies) == 0 {
		return nil, nil
	}
	if len(bodies) > 1 {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "there are %d boxes for this host's TPM", len(bodies)),
			"keep only the newest line that begins with "+boxPrefix+id+". A token and a zone key need a file each")
	}
	raw, err := base64.RawURLEncoding.AppendDecode(nil, bodies[0])
	b := &box{sealed: raw}
	if err != nil || !b.sealed.ReadUint16LengthPrefixed(&b.credential) || !b.sealed.ReadUint16LengthPrefixed(&b.secret) {
		return nil, errDamaged
	}
	return b, nil
}

// open decrypts the data with the key that the TPM has released. Errors: CodeCorrupt.
func (b *box) open(dataKey []byte) ([]byte, error) {
	aead, err := newAEAD(dataKey)
	if err != nil {
		return nil, errDamaged
	}
	data, err := aead.Open(nil, nil, b.sealed, nil)
	if err != nil {
		return nil, errDamaged
	}
	return data, nil
}
