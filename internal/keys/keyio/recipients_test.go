package keyio

import (
	"crypto/ed25519"
	"strings"
	"testing"

	"filippo.io/age"
	"golang.org/x/crypto/ssh"

	"warden/test/agetest"
)

// ParseRecipients returns each age or SSH key once, despite comments, wrapped lines and Windows
// line ends. It refuses typos, private keys, and a mix of post-quantum and other keys.
func TestParseRecipients(t *testing.T) {
	first, _ := agetest.ClassicKey()
	second, _ := agetest.ClassicKey()
	hybrid, _ := age.GenerateHybridIdentity()
	public, _, _ := ed25519.GenerateKey(nil)
	sshKey, _ := ssh.NewPublicKey(public)
	a := first.Recipient().String()
	fill := strings.NewReplacer("$A", a, "$WRAPPED", a[:30]+"\n  "+a[30:], "$B", second.Recipient().String(), "$PRIVATE", first.String(),
		"$PQ", hybrid.Recipient().String(), "$SSH", strings.TrimSpace(string(ssh.MarshalAuthorizedKey(sshKey)))).Replace
	for text, want := range map[string]string{
		"# team\r\n$A # alice\r\n\r\n\ufeff$B\r\n$SSH bob@host\r\n$A": "$A,$B,$SSH,",
		"$WRAPPED\rrestrict $SSH":                                     "$A,$SSH,", "$A\n\n$Bx": "line 3: the age key is mistyped", "$SSH\nbob": "line 2: ",
		"$A\n# $PRIVATE": "this is a private key", "$A\n$PQ": "post-quantum keys cannot be mixed", "# none": "the text has no public key",
	} {
		all, err := ParseRecipients(fill(text))
		got := ""
		for _, r := range all {
			got += r.Key + ","
		}
		if err == nil && got != fill(want) || err != nil && !strings.HasPrefix(err.Error(), want) {
			t.Errorf("ParseRecipients(%q) = %s, %v, want %s", text, got, err, want)
		}
	}
}
