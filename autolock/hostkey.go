package autolock

import (
	"bytes"
	"encoding/hex"
	"regexp"

	"warden"
)

// HostKey is an X25519 key pair with which one node opens its own key file. The private half exists
// only in wrapped form, so a HostKey holds no secret. It is immutable.
//
// A manager's host key must be replaced together with the DEK. Otherwise whoever has unwrapped the
// host key of an old disk image could open later key files.
type HostKey struct {
	recipient Recipient
	wrapped   []byte
}

// A Wrapper encrypts and decrypts with a key that is not on the node's disk. Its methods must
// neither retain nor change their argument.
type Wrapper interface {
	Wrap(key []byte) (wrapped []byte, err error)
	Unwrap(wrapped []byte) (key []byte, err error)
}

// A Wrapper gets the private half as this prefix and 64 hexadecimal digits. Text passes through
// shell variables unharmed, and the prefix lets HideHostKeys find it.
const hostKeyPrefix = "WDNHOST-1-"

// HideHostKeys returns a copy of a Wrapper's diagnostics without the host keys that they quote.
func HideHostKeys(text []byte) []byte {
	return regexp.MustCompile(hostKeyPrefix+"[0-9a-f]*").ReplaceAllLiteral(text, []byte("[host key]"))
}

// NewHostKey returns a fresh key that w has wrapped, and has unwrapped once as a proof. Errors:
// those of w and of Check; CodeInvalid if the wrapped key is empty or contains the key.
func NewHostKey(w Wrapper) (*HostKey, error) {
	key, err := NewUnlockKey()
	if err != nil {
		return nil, err
	}
	defer key.Wipe()
	h := &HostKey{recipient: key.recipient}
	err = key.private.Use(func(private []byte) (err error) {
		text := hex.AppendEncode([]byte(hostKeyPrefix), private)
		defer clear(text)
		h.wrapped, err = w.Wrap(text)
		if err != nil {
			return err
		}
		if len(h.wrapped) == 0 || bytes.Contains(h.wrapped, text[len(hostKeyPrefix):]) {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the unlock program did not print an encrypted key"),
				"correct the program: with the argument wrap, it must encrypt its standard input to its standard output")
		}
		return nil
	})
	if err == nil {
		err = h.Check(w)
	}
	if err != nil {
		return nil, err
	}
	return h, nil
}

// Check returns nil if w can unwrap the key. Errors: those of w; CodeWrongUnlock if w returns
// anything but the key.
func (h *HostKey) Check(w Wrapper) error {
	key, err := h.unwrap(w)
	key.Wipe()
	return err
}

func (h *HostKey) unwrap(w Wrapper) (UnlockKey, error) {
	text, err := w.Unwrap(h.wrapped)
	if err != nil {
		return UnlockKey{}, err
	}
	defer clear(text)
	private, err := hex.AppendDecode(nil, bytes.TrimPrefix(bytes.TrimSpace(text), []byte(hostKeyPrefix)))
	if err == nil {
		if key, err := newUnlockKey(private); err == nil && key.recipient == h.recipient {
			return key, nil
		}
	}
	clear(private)
	return UnlockKey{}, warden.Hint(warden.Errorf(warden.CodeWrongUnlock, "", "the unlock program printed %d bytes that are not the key that was wrapped", len(text)),
		"correct the program: with the argument unwrap, it must print the input of wrap and nothing else")
}

// HasHostKey reports whether the file has a box that UnlockWith can open.
func (f *KeyFile) HasHostKey() bool { return f.identity.HostKey != nil }

// UnlockWith opens a locked file with its host key. It authenticates the same fields as Unlock.
// Errors: those of HostKey.Check; CodeForeign and CodeCorrupt as in Unlock; CodeInvalid if the file
// has no host key.
func (f *KeyFile) UnlockWith(w Wrapper) (Identity, error) {
	if !f.HasHostKey() {
		return Identity{}, warden.Errorf(warden.CodeInvalid, "", "the key file has no host key")
	}
	key, err := f.identity.HostKey.unwrap(w)
	if err != nil {
		return Identity{}, err
	}
	defer key.Wipe()
	return f.open(f.hostBox, key)
}
