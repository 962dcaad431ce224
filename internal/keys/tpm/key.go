package tpm

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"regexp"

	"github.com/google/go-tpm/tpm2"

	"warden"
	"warden/internal/textfile"
)

// A kind is an algorithm of endorsement keys. A TPM derives its key of each kind from a seed and
// the template, and gets the same key each time.
type kind struct {
	name     string
	template *tpm2.TPMTPublic
}

var (
	p256    = kind{"p256", &tpm2.ECCEKTemplate}
	rsa2048 = kind{"rsa2048", &tpm2.RSAEKTemplate}
)

// Key is the public half of an endorsement key. It is immutable.
type Key struct {
	kind kind
	der  []byte // SubjectPublicKeyInfo
	to   tpm2.LabeledEncapsulationKey
}

// ID returns the kind of the key, and the first 64 bits of the SHA-256 of its DER encoding.
func (k *Key) ID() string {
	sum := sha256.Sum256(k.der)
	return fmt.Sprintf("%s-%x", k.kind.name, sum[:8])
}

// PEM returns the key in the form that ParseKeys reads.
func (k *Key) PEM() []byte { return pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: k.der}) }

func newKey(public crypto.PublicKey) (*Key, error) {
	der, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		return nil, err
	}
	k := &Key{der: der}
	var unique tpm2.TPMUPublicID
	if e, ok := public.(*ecdsa.PublicKey); ok && e.Curve == elliptic.P256() {
		point := der[len(der)-64:]
		x, y := tpm2.TPM2BECCParameter{Buffer: point[:32]}, tpm2.TPM2BECCParameter{Buffer: point[32:]}
		k.kind, unique = p256, tpm2.NewTPMUPublicID(tpm2.TPMAlgECC, &tpm2.TPMSECCPoint{X: x, Y: y})
	} else if r, ok := public.(*rsa.PublicKey); ok && r.N.BitLen() == 2048 && r.E == 65537 {
		k.kind, unique = rsa2048, tpm2.NewTPMUPublicID(tpm2.TPMAlgRSA, &tpm2.TPM2BPublicKeyRSA{Buffer: r.N.Bytes()})
	} else {
		return nil, warden.Errorf(warden.CodeInvalid, "", "it is neither a P-256 key nor an RSA key of 2048 bits")
	}
	area := *k.kind.template
	area.Unique = unique
	k.to, err = tpm2.ImportEncapsulationKey(&area)
	return k, err
}

// ParseKeys reads endorsement keys from PEM blocks of public keys or certificates. It verifies no
// certificate. It returns at least one key. Errors: CodeInvalid. Pure.
func ParseKeys(text []byte) (keys []*Key, err error) {
	refuse := func(format string, args ...any) ([]*Key, error) {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", format, args...), "use the output of `warden tpm-key` on the host")
	}
	// pem.Decode skips indented and damaged blocks, so their hosts would get no box unnoticed.
	text = regexp.MustCompile(`\s*[\r\n\x{feff}]\s*|^\s+`).ReplaceAll(textfile.Decode(text), []byte("\n"))
	blocks := len(regexp.MustCompile(`-----BEGIN`).FindAllIndex(text, -1))
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		key, err := parseKey(block)
		if err != nil {
			return refuse("PEM block %d is no endorsement key: %w", len(keys)+1, err)
		}
		keys = append(keys, key)
	}
	switch {
	case len(keys) < blocks:
		return refuse("a PEM block is cut short or damaged")
	case len(keys) == 0:
		return refuse("the file has no public key in PEM format")
	}
	return keys, nil
}

func parseKey(block *pem.Block) (*Key, error) {
	if block.Type == "CERTIFICATE" {
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		return newKey(cert.PublicKey)
	}
	public, err := x509.ParsePKIXPublicKey(block.Bytes)
	if err != nil {
		return nil, warden.Errorf(warden.CodeInvalid, "", "it is neither a public key nor a certificate")
	}
	return newKey(public)
}
