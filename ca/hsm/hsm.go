// Package hsm signs with keys that stay in a hardware security module. PKCS#11 needs cgo and loads
// a vendor's code, so each operation runs the program warden-kms, which also decides which files a
// URI may name.
//
// A URI may hold a PIN. It goes to the program over standard input, and never into arguments or
// errors.
package hsm

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/x509"
	"io"

	"warden"
	"warden/ca/hsm/protocol"
)

// Open returns the ECDSA or RSA key that a PKCS#11 URI names. ctx also bounds each Sign, so it must
// last as long as the signer is used.
//
// Errors: CodeNotFound if the token has no such key; CodeUnavailable if the HSM or warden-kms is
// missing or does not answer, or ctx ends; CodeDenied for a wrong PIN or a file that the URI may
// not name; CodeInvalid; CodeUnsupported. Do not retry after CodeDenied: tokens lock after a few
// wrong PINs.
func Open(ctx context.Context, uri string) (crypto.Signer, error) {
	return open(ctx, protocol.Open, uri)
}

// Ensure is like Open, but if the key does not exist, it first creates a P-256 key that cannot be
// exported. Two hosts must not create the same key concurrently.
func Ensure(ctx context.Context, uri string) (crypto.Signer, error) {
	return open(ctx, protocol.Ensure, uri)
}

// Redact returns the URI without its PIN, for display. It returns a placeholder for a malformed
// URI, and "" for "".
func Redact(uri string) string {
	_, redacted, err := protocol.ParseURI(uri)
	if err != nil && uri != "" {
		return "(invalid URI)"
	}
	return redacted
}

func open(ctx context.Context, action protocol.Action, uri string) (crypto.Signer, error) {
	_, name, err := protocol.ParseURI(uri)
	if err != nil {
		return nil, warden.Wrap("opening the HSM key", err)
	}
	op := "opening the HSM key " + name
	s := &signer{name: name, call: func(r protocol.Request) ([]byte, error) {
		r.URI = uri
		return run(ctx, protocol.Timeout, r)
	}}
	der, err := s.call(protocol.Request{Action: action})
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	s.public, _ = x509.ParsePKIXPublicKey(der) // on error, s.public is nil and is refused below
	switch s.public.(type) {
	case *ecdsa.PublicKey, *rsa.PublicKey:
		return s, nil
	}
	return nil, warden.Wrap(op, protocol.Errorf(warden.CodeUnsupported, "name another key", "the key is neither ECDSA nor RSA"))
}

// signer is safe for concurrent use. Only the closure in its call field holds the PIN, so printing
// a signer does not reveal it.
type signer struct {
	name   string
	public crypto.PublicKey
	call   func(protocol.Request) ([]byte, error)
}

func (s *signer) Public() crypto.PublicKey { return s.public }

// Sign signs the digest and verifies the signature before returning it. Its errors are those of
// Open, except that a key that has disappeared gives CodeUnavailable, and a replaced key gives
// CodeWrongKey.
func (s *signer) Sign(_ io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	op := "signing with the HSM key " + s.name
	if opts == nil || !opts.HashFunc().Available() || len(digest) != opts.HashFunc().Size() {
		return nil, warden.Wrap(op, protocol.Errorf(warden.CodeInvalid, "sign a SHA-256, SHA-384 or SHA-512 digest", "the digest does not fit its hash function"))
	}
	r := protocol.Request{Action: protocol.Sign, Digest: digest, Hash: opts.HashFunc()}
	if pss, ok := opts.(*rsa.PSSOptions); ok {
		r.PSSSalt = pss.SaltLength
		if r.PSSSalt <= 0 {
			r.PSSSalt = len(digest)
		}
	}
	signature, err := s.call(r)
	switch {
	case warden.CodeOf(err) == warden.CodeNotFound:
		return nil, warden.Recode(warden.CodeUnavailable, op, err)
	case err != nil:
		return nil, warden.Wrap(op, err)
	case !s.verify(r, signature):
		return nil, warden.Wrap(op, protocol.Errorf(warden.CodeWrongKey, "check that the key was not replaced, and that no other key has its label",
			"the signature does not match the public key"))
	}
	return signature, nil
}

func (s *signer) verify(r protocol.Request, signature []byte) bool {
	switch public := s.public.(type) {
	case *ecdsa.PublicKey:
		return ecdsa.VerifyASN1(public, r.Digest, signature)
	case *rsa.PublicKey:
		if r.PSSSalt > 0 {
			return rsa.VerifyPSS(public, r.Hash, r.Digest, signature, &rsa.PSSOptions{SaltLength: r.PSSSalt}) == nil
		}
		return rsa.VerifyPKCS1v15(public, r.Hash, r.Digest, signature) == nil
	}
	return false
}
