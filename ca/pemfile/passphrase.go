package pemfile

import (
	"bytes"
	"slices"

	"golang.org/x/text/unicode/norm"
)

// unlock returns the DER of the key, or nil if the passphrase is wrong. The caller wipes the DER.
//
// Keyboards and editors encode the same text in different ways: "é" is one code point or two. Key
// files take the bytes as they come, so unlock tries the given bytes and then each Unicode normal
// form that differs. Cost: one key derivation for an ASCII passphrase, and at most five. OpenSSL
// opens a key file only if the passphrase has the normal form in which it was first typed.
func unlock(decrypt decrypter, passphrase []byte) []byte {
	spellings := [][]byte{bytes.Clone(passphrase)}
	for _, form := range []norm.Form{norm.NFC, norm.NFD, norm.NFKC, norm.NFKD} {
		spellings = append(spellings, form.Append(nil, passphrase...))
	}
	defer func() {
		for _, s := range spellings {
			clear(s)
		}
	}()
	for i, s := range spellings {
		if slices.ContainsFunc(spellings[:i], func(tried []byte) bool { return bytes.Equal(tried, s) }) {
			continue
		}
		// Neither format has a MAC, so a wrong passphrase yields garbage rather than an error.
		der, err := decrypt(s)
		if err == nil && kinds[labelOf(der)] == privateKey {
			return der
		}
		clear(der)
	}
	return nil
}
