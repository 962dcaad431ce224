package pemfile

import (
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"encoding/pem"
	"hash"
	"slices"
	"strings"

	"github.com/youmark/pkcs8"
	"golang.org/x/crypto/scrypt"

	"warden"
)

// A key file specifies the cost of its key derivation function (KDF). These limits keep a
// derivation down to seconds.
const (
	iterationsMax  = 10_000_000
	scryptBytesMax = 256 << 20
	scryptWorkMax  = 1 << 24 // N·r·p
)

const (
	oidPBES2  = "1.2.840.113549.1.5.13"
	oidPBKDF2 = "1.2.840.113549.1.5.12"
	oidScrypt = "1.3.6.1.4.1.11591.4.11"
)

var (
	ciphers = []pkcs8.Cipher{pkcs8.AES128CBC, pkcs8.AES192CBC, pkcs8.AES256CBC, pkcs8.TripleDESCBC}
	// hashes maps the OID of each HMAC in RFC 8018, appendix B.1, to its hash. SHA-1 is the
	// default.
	hashes = map[string]func() hash.Hash{
		"":                    sha1.New,
		"1.2.840.113549.2.7":  sha1.New,
		"1.2.840.113549.2.8":  sha256.New224,
		"1.2.840.113549.2.9":  sha256.New,
		"1.2.840.113549.2.10": sha512.New384,
		"1.2.840.113549.2.11": sha512.New,
	}
	legacyBlockBytes = map[string]int{"DES-CBC": 8, "DES-EDE3-CBC": 8, "AES-128-CBC": 16, "AES-192-CBC": 16, "AES-256-CBC": 16}
)

// A decrypter returns the DER of a key. Padding may follow it.
type decrypter func(passphrase []byte) ([]byte, error)

// legacy checks the parameters of OpenSSL's traditional PEM encryption, and returns a decrypter for
// the block.
func legacy(b block) (decrypter, error) {
	name, ivText, _ := strings.Cut(b.dekInfo, ",")
	size, ok := legacyBlockBytes[name]
	if !ok {
		return nil, unsupported(b, "cipher")
	}
	iv, err := hex.DecodeString(ivText)
	if err != nil || !fitsCBC(iv, b.der, size) {
		return nil, damaged(b)
	}
	return func(passphrase []byte) ([]byte, error) {
		//lint:ignore SA1019 Operators have keys in this format. Warden only reads it, from their own files.
		return x509.DecryptPEMBlock(&pem.Block{Headers: map[string]string{"DEK-Info": b.dekInfo}, Bytes: b.der}, passphrase)
	}, nil
}

// pbes2 checks the parameters of encrypted PKCS#8 (RFC 8018, appendix A.4), and returns a decrypter
// for the block. It replaces pkcs8.ParsePrivateKey, which accepts any cost, panics on wrong
// lengths, and overlooks the hash that follows the optional key length.
func pbes2(b block) (decrypter, error) {
	var info struct {
		Scheme pkix.AlgorithmIdentifier
		Data   []byte
	}
	if _, err := asn1.Unmarshal(b.der, &info); err != nil {
		return nil, damaged(b)
	}
	if info.Scheme.Algorithm.String() != oidPBES2 {
		return nil, unsupported(b, "scheme that is older than PBES2")
	}
	var scheme struct{ KDF, Cipher pkix.AlgorithmIdentifier }
	if !parameters(info.Scheme, &scheme) {
		return nil, damaged(b)
	}
	i := slices.IndexFunc(ciphers, func(c pkcs8.Cipher) bool { return c.OID().Equal(scheme.Cipher.Algorithm) })
	if i < 0 {
		return nil, unsupported(b, "cipher")
	}
	cipher := ciphers[i]
	var iv []byte
	if !parameters(scheme.Cipher, &iv) || !fitsCBC(iv, info.Data, cipher.IVSize()) {
		return nil, damaged(b)
	}
	derive, err := kdf(b, scheme.KDF, cipher.KeySize())
	if err != nil {
		return nil, err
	}
	return func(passphrase []byte) ([]byte, error) {
		key, err := derive(passphrase)
		if err != nil {
			return nil, err
		}
		defer clear(key)
		return cipher.Decrypt(key, iv, info.Data)
	}, nil
}

// fitsCBC reports whether iv is one block of a cipher, and ciphertext is one or more whole blocks.
func fitsCBC(iv, ciphertext []byte, blockBytes int) bool {
	wholeBlocks := len(ciphertext) > 0 && len(ciphertext)%blockBytes == 0
	return len(iv) == blockBytes && wholeBlocks
}

// kdf checks the parameters of a KDF, and returns the function that derives a key of size bytes.
func kdf(b block, id pkix.AlgorithmIdentifier, size int) (func(passphrase []byte) ([]byte, error), error) {
	const hintCost = "if you trust the file, encrypt the key again with `openssl pkey -aes256 -in FILE -out new.key`"
	switch id.Algorithm.String() {
	case oidPBKDF2:
		var p struct {
			Salt       []byte
			Iterations int64
			KeyLength  int                      `asn1:"optional"`
			PRF        pkix.AlgorithmIdentifier `asn1:"optional"`
		}
		if !parameters(id, &p) || p.Iterations < 1 {
			return nil, damaged(b)
		}
		if p.Iterations > iterationsMax {
			return nil, fail(warden.CodeTooLarge, hintCost, "%s is too costly to decrypt: it asks for %d PBKDF2 iterations, and the limit is %d", b, p.Iterations, iterationsMax)
		}
		h, ok := hashes[p.PRF.Algorithm.String()]
		if !ok {
			return nil, unsupported(b, "hash function")
		}
		return func(passphrase []byte) ([]byte, error) {
			return pbkdf2.Key(h, string(passphrase), p.Salt, int(p.Iterations), size)
		}, nil
	case oidScrypt:
		var p struct {
			Salt    []byte
			N, R, P int
		}
		if !parameters(id, &p) {
			return nil, damaged(b)
		}
		costIsPowerOfTwo := p.N >= 2 && p.N&(p.N-1) == 0
		if !costIsPowerOfTwo || p.R < 1 || p.P < 1 {
			return nil, damaged(b)
		}
		tooMuchMemory := max(p.N, p.P) > scryptBytesMax/128/p.R
		tooMuchWork := p.P > scryptWorkMax/p.N/p.R
		if tooMuchMemory || tooMuchWork {
			return nil, fail(warden.CodeTooLarge, hintCost, "%s is too costly to decrypt: it asks for scrypt with N=%d, r=%d, p=%d", b, p.N, p.R, p.P)
		}
		return func(passphrase []byte) ([]byte, error) { return scrypt.Key(passphrase, p.Salt, p.N, p.R, p.P, size) }, nil
	}
	return nil, unsupported(b, "key derivation function")
}

func parameters(id pkix.AlgorithmIdentifier, into any) bool {
	_, err := asn1.Unmarshal(id.Parameters.FullBytes, into)
	return err == nil
}

func unsupported(b block, what string) error {
	return fail(warden.CodeUnsupported, "encrypt the key again with `openssl pkey -aes256 -in FILE -out new.key`", "%s is encrypted with an unsupported %s", b, what)
}
