package pemfile

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/pem"

	"github.com/youmark/pkcs8"

	"warden"
)

// keyBytesMax limits the DER size of a key, and thereby the time needed to check it. An RSA key of
// 16,384 bits has about 9,300 bytes.
const keyBytesMax = 10 << 10

const hintKeyTypes = "use an RSA, P-256, P-384, P-521 or Ed25519 key; `openssl pkey -in FILE -check -noout` checks it"

// Key returns the only private key in a file. The key may be PKCS#8, PKCS#1 or SEC1, and may be
// encrypted. Other blocks are ignored.
//
// Key calls passphrase at most once, and only for an encrypted key with acceptable parameters.
// passphrase may be nil. The caller wipes the bytes that passphrase returned, and adds the name of
// the file to errors. Errors: those of passphrase; CodeUnauthentic for a wrong passphrase;
// CodeInvalid, CodeUnsupported, CodeTooLarge.
func Key(data []byte, passphrase func() ([]byte, error)) (crypto.Signer, error) {
	blocks, err := find(data, privateKey)
	if err != nil {
		return nil, err
	}
	defer wipe(blocks)
	b := blocks[0]
	for _, other := range blocks[1:] {
		if !bytes.Equal(b.der, other.der) {
			return nil, fail(warden.CodeInvalid, "put the CA's key into a file of its own", "the file contains %d private keys", len(blocks))
		}
	}
	var decrypt decrypter
	switch {
	case len(b.der) > keyBytesMax:
		err = fail(warden.CodeTooLarge, hintKeyTypes, "%s has more than %d bytes", b, keyBytesMax)
	case b.dekInfo != "":
		decrypt, err = legacy(b)
	case labelOf(b.der) == labelEncrypted:
		decrypt, err = pbes2(b)
	default:
		return parseKey(b)
	}
	if err != nil {
		return nil, err
	}
	if passphrase == nil {
		return nil, fail(warden.CodeInvalid, "give its passphrase", "%s is encrypted", b)
	}
	secret, err := passphrase()
	if err != nil {
		return nil, err
	}
	b.der = unlock(decrypt, secret)
	defer clear(b.der)
	if b.der == nil {
		return nil, fail(warden.CodeUnauthentic, "try again; if the passphrase is right, the file is damaged", "the passphrase of the private key is wrong")
	}
	return parseKey(b)
}

// parseKey detects the format from the block's content, because people mix up the PEM labels of the
// three formats.
func parseKey(b block) (crypto.Signer, error) {
	var key any
	var err error
	switch labelOf(b.der) {
	case labelPKCS8:
		key, err = x509.ParsePKCS8PrivateKey(b.der)
	case labelPKCS1:
		key, err = x509.ParsePKCS1PrivateKey(b.der)
	case labelSEC1:
		key, err = x509.ParseECPrivateKey(b.der)
	default:
		return nil, damaged(b)
	}
	if err != nil {
		return nil, fail(warden.CodeInvalid, hintKeyTypes, "%s has an unsupported algorithm or curve, or is damaged", b)
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, fail(warden.CodeUnsupported, hintKeyTypes, "%s is for key exchange and cannot sign", b)
	}
	return signer, nil
}

func damaged(b block) error {
	return fail(warden.CodeInvalid, hintCopy, "%s is damaged: a part of it is missing or changed", b)
}

// sealing holds the encryption options of Seal. With them scrypt uses 16 MiB. OpenSSL refuses the
// next larger N, so the parameter p supplies the rest of the cost.
var sealing = pkcs8.Opts{
	Cipher:  pkcs8.AES256CBC,
	KDFOpts: pkcs8.ScryptOpts{SaltSize: 16, CostParameter: 1 << 14, BlockSize: 8, ParallelizationParameter: 8},
}

// Seal returns a PEM file with the certificate and its key as encrypted PKCS#8 (scrypt,
// AES-256-CBC), which OpenSSL opens. Errors: CodeInvalid.
func Seal(certDER []byte, key crypto.Signer, passphrase []byte) ([]byte, error) {
	const hint = "give a certificate and its own private key"
	if len(passphrase) == 0 { // the library would write the key unencrypted
		return nil, fail(warden.CodeInvalid, "choose a long passphrase, and keep it apart from the file", "the passphrase is empty")
	}
	cert, err := x509.ParseCertificate(certDER)
	if err != nil {
		return nil, fail(warden.CodeInvalid, hint, "the certificate is damaged (%w)", err)
	}
	if public, ok := cert.PublicKey.(interface{ Equal(crypto.PublicKey) bool }); !ok || key == nil || !public.Equal(key.Public()) {
		return nil, fail(warden.CodeInvalid, hint, "the key does not belong to the certificate")
	}
	der, err := pkcs8.MarshalPrivateKey(key, passphrase, &sealing)
	if err != nil {
		return nil, fail(warden.CodeInvalid, hint, "the key cannot be exported (%w)", err)
	}
	file := pem.EncodeToMemory(&pem.Block{Type: labelCertificate, Bytes: certDER})
	return append(file, pem.EncodeToMemory(&pem.Block{Type: labelEncrypted, Bytes: der})...), nil
}
