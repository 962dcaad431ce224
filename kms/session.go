package main

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/rsa"
	"encoding/hex"
	"errors"
	"net/url"
	"os"
	"strconv"
	"strings"

	p11 "github.com/eclipse-keypont/pkcs11-go/cryptoki"
	"go.step.sm/crypto/kms/apiv1"
	"go.step.sm/crypto/kms/pkcs11"
	"go.step.sm/crypto/kms/uri"

	"warden"
	"warden/ca/hsm/protocol"
)

// session is a login to a token, together with the name of one key in that token.
type session struct {
	kms        apiv1.KeyManager
	object, id string
}

// login logs in to the token that a URI names. It passes the library a new URI with only the
// checked values, so that the library cannot interpret the operator's URI differently.
func login(text string) (*session, error) {
	a, _, err := protocol.ParseURI(text)
	if err != nil {
		return nil, err
	}
	pin, hasValue := a["pin-value"]
	source, hasSource := a["pin-source"]
	switch {
	case a["module-path"] == "":
		return nil, protocol.InvalidURI("the URI has no module-path")
	case a["object"] == "" && a["id"] == "":
		return nil, protocol.InvalidURI("the URI names no key: it needs object or id")
	case hasValue == hasSource: // without a login, the token hides its keys
		return nil, protocol.InvalidURI("the URI needs exactly one of pin-source and pin-value")
	case hasValue && pin == "":
		return nil, protocol.InvalidURI("pin-value in the URI is empty")
	}
	values := url.Values{}
	// The library accepts only one of serial, token and slot-id.
	switch _, slotErr := strconv.ParseUint(a["slot-id"], 10, 63); {
	case a["serial"] != "":
		values.Set("serial", a["serial"])
	case a["token"] != "":
		values.Set("token", a["token"])
	case slotErr == nil:
		values.Set("slot-id", a["slot-id"])
	default:
		return nil, protocol.InvalidURI("the URI names no token: it needs token, serial or a decimal slot-id")
	}
	module, err := trustedModule(os.DirFS("/"), a["module-path"])
	if err != nil {
		return nil, err
	}
	if err := checkExports(module); err != nil {
		return nil, err
	}
	values.Set("module-path", module)
	if hasSource {
		if pin, err = readPIN(cmp.Or(os.Getenv("WARDEN_KMS_PIN_DIR"), pinFolder), source); err != nil {
			return nil, err
		}
	}
	kms, err := pkcs11.New(context.Background(), apiv1.Options{URI: uri.New(pkcs11.Scheme, values).String(), Pin: pin})
	if err != nil {
		return nil, explain("open the token", err)
	}
	return &session{kms: kms, object: a["object"], id: a["id"]}, nil
}

func keyName(object, id string) string {
	return uri.New(pkcs11.Scheme, url.Values{"object": {object}, "id": {id}}).String()
}

func (s *session) key() (crypto.Signer, error) {
	key, err := s.kms.CreateSigner(&apiv1.CreateSignerRequest{SigningKey: keyName(s.object, s.id)})
	if err != nil {
		return nil, explain("look for the key", err)
	}
	switch key.Public().(type) {
	case *rsa.PublicKey, *ecdsa.PublicKey:
		return key, nil
	}
	return nil, errKeyType
}

// create generates a key that cannot leave the token. An RSA key gets 3072 bits.
func (s *session) create(algorithm apiv1.SignatureAlgorithm) (crypto.Signer, error) {
	if s.object == "" {
		return nil, protocol.InvalidURI("the token has no key with this id, and a new key needs an object name")
	}
	id := make([]byte, 16)
	rand.Read(id)
	_, err := s.kms.CreateKey(&apiv1.CreateKeyRequest{
		Name:               keyName(s.object, cmp.Or(s.id, hex.EncodeToString(id))),
		SignatureAlgorithm: algorithm,
		Extractable:        false,
	})
	if err != nil {
		return nil, explain("create the key", err)
	}
	return s.key()
}

var errWrongPIN = protocol.Errorf(warden.CodeDenied, "correct the PIN before you try again: a token locks after a few wrong ones", "the PIN is wrong")

var errKeyType = protocol.Errorf(warden.CodeUnsupported, "name an RSA, P-256, P-384 or P-521 key", "the algorithm or curve of the key is not supported")

// explain replaces a library's error by an error with a code, and keeps only the PKCS#11 return
// value. It returns nil if err is nil. crypto11 does not export its errors, so some are recognised
// by their text.
func explain(attempt string, err error) error {
	const hint = "check that this host can reach the HSM, and that the module is configured in the daemon's environment"
	if err == nil {
		return nil
	}
	if value, ok := errors.AsType[p11.Error](err); ok {
		switch value {
		case p11.CKR_PIN_INCORRECT, p11.CKR_PIN_INVALID, p11.CKR_PIN_LEN_RANGE:
			return errWrongPIN
		case p11.CKR_PIN_LOCKED, p11.CKR_PIN_EXPIRED, p11.CKR_USER_PIN_NOT_INITIALIZED:
			return protocol.Errorf(warden.CodeDenied, "have the HSM's security officer set a new PIN", "the PIN is locked, expired or not set (%v)", value)
		case p11.CKR_KEY_FUNCTION_NOT_PERMITTED, p11.CKR_TOKEN_WRITE_PROTECTED, p11.CKR_MECHANISM_INVALID, p11.CKR_TEMPLATE_INCONSISTENT:
			return protocol.Errorf(warden.CodeUnsupported, "create a key with the HSM's own tools, and name that one", "the HSM refuses to %s (%v)", attempt, value)
		}
		return protocol.Errorf(warden.CodeUnavailable, hint, "the HSM failed to %s (%v)", attempt, value)
	}
	switch text := err.Error(); {
	case errors.Is(err, apiv1.NotFoundError{}):
		return protocol.Errorf(warden.CodeNotFound, "check object and id in the URI; the token must hold the private and the public key under one id", "the token has no such key")
	case strings.Contains(text, "could not find PKCS#11 token"):
		return protocol.Errorf(warden.CodeUnavailable, "check the token's name in the URI, and that the HSM is connected to this host", "the token is not present")
	case strings.Contains(text, "more than one PKCS#11 token matches"):
		return protocol.Errorf(warden.CodeInvalid, "name the token in the URI by its serial", "several tokens have this name")
	case strings.Contains(text, "more than one key matches"):
		return protocol.Errorf(warden.CodeInvalid, "name the key in the URI by both object and id", "several keys in the token match the URI")
	case strings.Contains(text, "unsupported key type"), strings.Contains(text, "unsupported elliptic curve"):
		return errKeyType
	}
	return protocol.Errorf(warden.CodeUnavailable, hint, "the PKCS#11 module failed to %s", attempt)
}
