package backupkey_test

import (
	"bytes"
	"crypto/ed25519"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"

	"filippo.io/age"
	"golang.org/x/crypto/ssh"

	"warden"
	"warden/backup/backupkey"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Shares that people keep depend on this result.
func TestFromSecretNeverChanges(t *testing.T) {
	const want = "a4337f985c32f86f"
	if id, _, err := backupkey.FromSecret([]byte("0123456789abcdefghijklmnopqrstuv")); id != want {
		t.Errorf("FromSecret = %s, %v, want %s", id, err, want)
	}
}

func TestEveryBitOfTheSecretCounts(t *testing.T) {
	seen := map[string]bool{}
	for bit := range 256 {
		secret := make([]byte, 32)
		secret[bit/8] = 1 << (bit % 8)
		id, _, err := backupkey.FromSecret(secret)
		if err != nil || seen[id] {
			t.Fatalf("FromSecret(bit %d) = %s, %v, want a new key", bit, id, err)
		}
		seen[id] = true
	}
}

func sshPair() (ed25519.PrivateKey, string) {
	private := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	return private, strings.TrimSpace(string(ssh.MarshalAuthorizedKey(must(ssh.NewPublicKey(private.Public())))))
}

func TestParseRecipient(t *testing.T) {
	key := must(age.GenerateHybridIdentity())
	public := key.Recipient().String()
	_, line := sshPair()
	for text, want := range map[string]string{
		"# the safe\r\n " + public + "\r\n": public, strings.ToUpper(public): public, public[:70] + "\n" + public[70:]: public, line + " alice@laptop\n": line,
	} {
		if r, err := backupkey.ParseRecipient(text); err != nil || r.Key != want {
			t.Errorf("ParseRecipient(%.40q) = %.40q, %v", text, r.Key, err)
		}
	}
	for text, want := range map[string]string{
		"": "no public key", key.String(): "private key", public[:100]: "mistyped", line[:40]: "mistyped", line + "\n" + public: "several",
		"age1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq5cu47z": "cannot encrypt",
	} {
		if _, err := backupkey.ParseRecipient(text); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("ParseRecipient(%.40q) = %v, want %q", text, err, want)
		}
	}
}

func TestParseNamesTheMistake(t *testing.T) {
	key := must(age.GenerateHybridIdentity())
	for text, want := range map[string]string{
		"hello": "no key", key.String()[:50]: "mistyped", key.Recipient().String(): "public key", "WDNKEY-1-abc": "unlock key",
		"AGE-PLUGIN-YUBIKEY-1": "plugin", "-----BEGIN OPENSSH PRIVATE KEY-----\nb3Bl": "damaged",
	} {
		if _, err := backupkey.Parse([]byte(text), nil); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Parse(%.40q) = %v, want %q", text, err, want)
		}
	}
}

func TestSSHKeyWithPassphrase(t *testing.T) {
	private, line := sshPair()
	var file bytes.Buffer
	must(age.Encrypt(&file, must(backupkey.ParseRecipient(line)).Age))
	text := pem.EncodeToMemory(must(ssh.MarshalPrivateKeyWithPassphrase(private, "", []byte("right"))))
	for passphrase, want := range map[string]warden.Code{"right": "", "wrong": warden.CodeInvalid} {
		keys := must(backupkey.Parse(text, func() ([]byte, error) { return []byte(passphrase), nil }))
		if _, err := age.Decrypt(bytes.NewReader(file.Bytes()), keys...); warden.CodeOf(err) != want {
			t.Errorf("Decrypt with the %s passphrase = %v, want [%s]", passphrase, err, want)
		}
	}
}
