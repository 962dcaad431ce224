// Package protocol defines what the daemon and warden-kms exchange: one Request as JSON on standard
// input, and one Response on standard output. It also reads PKCS#11 URIs, so that both programs
// agree on which part of a URI is the PIN.
package protocol

import (
	"crypto"
	"time"

	"warden"
)

const (
	// BytesMax limits the size of a request or a response.
	BytesMax = 64 << 10
	// Timeout limits the duration of one run of warden-kms.
	Timeout = 30 * time.Second
)

// Action is the operation that a request asks for.
type Action string

// The actions.
const (
	Open   Action = "open"   // return the public key
	Ensure Action = "ensure" // like Open, but create the key if it does not exist
	Sign   Action = "sign"
)

// Request asks for one action with one key. Its URI may hold a PIN.
type Request struct {
	Action  Action
	URI     string
	Digest  []byte
	Hash    crypto.Hash
	PSSSalt int // in bytes; 0 unless the signature is RSA-PSS
}

// Response has a result or an error. It never holds a PIN.
type Response struct {
	Result      []byte // a public key in PKIX form, or a signature
	Code        warden.Code
	Cause, Hint string
}

// Errorf returns an error with the three parts that a Response carries.
func Errorf(code warden.Code, hint, format string, args ...any) error {
	return warden.Hint(warden.Errorf(code, "", format, args...), hint)
}
