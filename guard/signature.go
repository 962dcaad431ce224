package guard

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"fmt"
	"slices"
	"strings"

	"github.com/hiddeco/sshsig"
	"golang.org/x/crypto/ssh"

	"warden"
	"warden/api"
)

// namespace keeps a signature of an entry from being valid for anything else, and the reverse.
const namespace = "warden-charter-v1"

const (
	rsaBitsMin    = 2048
	signerNameMax = 256
)

// Sign adds the signer's signature to the entry, in place of an earlier one by the same key.
// Errors: CodeDenied, CodeUnauthentic if a FIDO token has signed without a touch.
func Sign(entry *api.SignedEntry, signer ssh.Signer) error {
	sig, err := sshsig.Sign(bytes.NewReader(entry.GetBody()), signer, sshsig.HashSHA512, namespace)
	if err != nil {
		return warden.Recode(warden.CodeDenied, "signing with key "+ssh.FingerprintSHA256(signer.PublicKey()), err)
	}
	if err := checkTouched(signer.PublicKey(), sig.Signature); err != nil {
		return err
	}
	entry.Signatures = append(slices.DeleteFunc(slices.Clone(entry.Signatures), func(old []byte) bool {
		parsed, err := sshsig.ParseSignature(old)
		return err == nil && bytes.Equal(parsed.PublicKey.Marshal(), signer.PublicKey().Marshal())
	}), sig.Marshal())
	return nil
}

// Tally counts the signatures of an entry against the thresholds.
type Tally struct {
	// Signed lists the owners and deployers who have signed, each key once.
	Signed []*api.Signer
	// Owners and Deployers are the numbers of signatures that the entry still needs.
	Owners, Deployers int
}

// Complete reports whether the entry has enough signatures.
func (t Tally) Complete() bool { return t.Owners == 0 && t.Deployers == 0 }

// Lacks names the missing signers, as in "1 more owner and 2 more deployers".
func (t Tally) Lacks() string {
	var parts []string
	for i, n := range []int{t.Owners, t.Deployers} {
		role := []string{"owner", "deployer"}[i]
		if n > 1 {
			role += "s"
		}
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%d more %s", n, role))
		}
	}
	return strings.Join(parts, " and ")
}

// count verifies each signature, and subtracts the signers from need.
func count(entry *api.SignedEntry, rules *api.CharterRules, need Tally) (Tally, error) {
	for _, encoded := range entry.GetSignatures() {
		sig, err := sshsig.ParseSignature(encoded)
		if err != nil {
			return Tally{}, unauthentic("a signature is malformed")
		}
		owner, deployer := Find(rules.GetOwners(), sig.PublicKey), Find(rules.GetDeployers(), sig.PublicKey)
		signer := owner
		if signer == nil {
			signer = deployer
		}
		switch untouched := checkTouched(sig.PublicKey, sig.Signature); {
		case signer == nil:
			return Tally{}, unauthentic("key %s is neither an owner's nor a deployer's", ssh.FingerprintSHA256(sig.PublicKey))
		case slices.Contains(need.Signed, signer):
			return Tally{}, unauthentic("key %s has signed twice", ssh.FingerprintSHA256(sig.PublicKey))
		case untouched != nil:
			return Tally{}, untouched
		// The format ssh-rsa uses SHA-1, which SSHSIG forbids.
		case sig.Signature.Format == ssh.KeyAlgoRSA, sshsig.Verify(bytes.NewReader(entry.GetBody()), sig, sig.PublicKey, sig.HashAlgorithm, namespace) != nil:
			return Tally{}, unauthentic("the signature of key %s is wrong", ssh.FingerprintSHA256(sig.PublicKey))
		}
		need.Signed = append(need.Signed, signer)
		if owner != nil {
			need.Owners = max(0, need.Owners-1)
		}
		if deployer != nil {
			need.Deployers = max(0, need.Deployers-1)
		}
	}
	return need, nil
}

// Find returns the signer who has the key, or nil.
func Find(signers *api.Signers, key ssh.PublicKey) *api.Signer {
	wire := key.Marshal()
	for _, s := range signers.GetKeys() {
		if bytes.Equal(s.GetKey(), wire) {
			return s
		}
	}
	return nil
}

// checkSigners refuses weak keys, a key that is listed twice, and an impossible threshold.
func checkSigners(role string, signers *api.Signers) error {
	n := len(signers.GetKeys())
	switch threshold := signers.GetThreshold(); {
	case n == 0:
		return invalid("the zone would have no %s", role)
	case n > signersMax:
		return tooLarge("the zone would have %d %ss; the limit is %d", n, role, signersMax)
	case threshold < 1 || threshold > uint32(n):
		return invalid("the threshold of the %ss is %d, but it must be between 1 and the number of their keys, which is %d", role, threshold, n)
	}
	for _, s := range signers.GetKeys() {
		key, err := ssh.ParsePublicKey(s.GetKey())
		switch {
		case err != nil || !bytes.Equal(key.Marshal(), s.GetKey()):
			return invalid("the key of %s %q is malformed", role, warden.Clip(s.GetName()))
		case !strong(key):
			return warden.Hint(invalid("the key of %s %q is not a plain Ed25519 key, an ECDSA key, or an RSA key of at least %d bits", role, warden.Clip(s.GetName()), rsaBitsMin),
				"make a key with `ssh-keygen -t ed25519`")
		case Find(signers, key) != s:
			return invalid("key %s is listed twice among the %ss", ssh.FingerprintSHA256(key), role)
		}
		if err := warden.CheckText("the name of a signer", s.GetName(), signerNameMax); err != nil {
			return err
		}
	}
	return nil
}

// strong reports whether the key may sign entries. Certificates may not, because two certificates
// for one key would count twice.
func strong(key ssh.PublicKey) bool {
	plain, ok := key.(ssh.CryptoPublicKey)
	if !ok {
		return false
	}
	switch k := plain.CryptoPublicKey().(type) {
	case ed25519.PublicKey, *ecdsa.PublicKey:
		return true
	case *rsa.PublicKey:
		return k.N.BitLen() >= rsaBitsMin
	}
	return false
}
