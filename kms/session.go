package main

import (
	"cmp"
	"errors"
	"os"
	"strconv"
	"strings"

	"github.com/eclipse-keypont/crypto11/v2"
	p11 "github.com/eclipse-keypont/pkcs11-go/cryptoki"

	"warden"
	"warden/ca/hsm/protocol"
)

// session is a login to a token, together with the name of one key in that token.
type session struct {
	token  *crypto11.Context
	object string
	id     []byte
}

// login logs in to the token that a URI names.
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
	var config crypto11.Config
	// The library accepts only one of serial, token and slot-id.
	switch slot, slotErr := strconv.ParseUint(a["slot-id"], 10, 63); {
	case a["serial"] != "":
		config.TokenSerial = a["serial"]
	case a["token"] != "":
		config.TokenLabel = a["token"]
	case slotErr == nil:
		config.SlotNumber = new(int(slot))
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
	if hasSource {
		if pin, err = readPIN(cmp.Or(os.Getenv("WARDEN_KMS_PIN_DIR"), pinFolder), source); err != nil {
			return nil, err
		}
	}
	config.Path, config.Pin = module, pin
	token, err := crypto11.Configure(&config)
	if err != nil {
		return nil, explain("open the token", err)
	}
	return &session{token: token, object: a["object"], id: decodeID(a["id"])}, nil
}

var errWrongPIN = protocol.Errorf(warden.CodeDenied, "correct the PIN before you try again: a token locks after a few wrong ones", "the PIN is wrong")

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
	case strings.Contains(text, "could not find PKCS#11 token"):
		return protocol.Errorf(warden.CodeUnavailable, "check the token's name in the URI, and that the HSM is connected to this host", "the token is not present")
	case strings.Contains(text, "more than one PKCS#11 token matches"):
		return protocol.Errorf(warden.CodeInvalid, "name the token in the URI by its serial", "several tokens match the URI")
	case strings.Contains(text, "unsupported key type"), strings.Contains(text, "unsupported elliptic curve"):
		return errKeyType
	}
	return protocol.Errorf(warden.CodeUnavailable, hint, "the PKCS#11 module failed to %s", attempt)
}
