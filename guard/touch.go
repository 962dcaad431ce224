package guard

import (
	"golang.org/x/crypto/ssh"

	"warden"
)

// userPresent is the flag that a FIDO token sets in a signature if somebody has touched the token.
// The flags are the first byte after the signature itself (PROTOCOL.u2f of OpenSSH).
const userPresent = 0x01

// NeedsTouch reports whether the key is on a FIDO token. A signature of such a key counts only if
// somebody has touched the token. The public key does not show whether the token asks for a touch.
func NeedsTouch(key ssh.PublicKey) bool {
	return key.Type() == ssh.KeyAlgoSKED25519 || key.Type() == ssh.KeyAlgoSKECDSA256
}

// checkTouched refuses a signature that a FIDO token has made without a touch. All nodes must judge
// a chain alike, so this rule is not left to the defaults of package ssh.
func checkTouched(key ssh.PublicKey, sig *ssh.Signature) error {
	touched := len(sig.Rest) > 0 && sig.Rest[0]&userPresent != 0
	if touched || !NeedsTouch(key) {
		return nil
	}
	return warden.Hint(unauthentic("the FIDO token of key %s has signed without a touch, and such a signature does not count",
		ssh.FingerprintSHA256(key)), "use a key that `ssh-keygen -t ed25519-sk` has made without `-O no-touch-required`")
}
