package backupkey

import (
	"io"
	"strings"

	"filippo.io/age"
	"filippo.io/age/agessh"
	"golang.org/x/crypto/ssh"

	"warden"
	"warden/internal/lazy"
)

// Recipient is a public key to which age can encrypt.
type Recipient struct {
	Key  string // the one spelling of the key
	Name string // for people: an SSH key's comment or fingerprint, or the start of an age key
	Age  age.Recipient
}

var (
	publicKey  = lazy.Regexp(`^\s*(?i:age1[0-9a-z\s]{20,}$|(ssh|ecdsa|sk)-\S+\s+AAAA)`)
	privateKey = lazy.Regexp(`(?i)AGE-SECRET-KEY-|PRIVATE KEY-----`)
)

// IsRecipient reports whether text looks like a public key, and so not like the path of a file.
func IsRecipient(text string) bool { return publicKey().MatchString(text) }

// IsPrivate reports whether text contains a private key of age or SSH.
func IsPrivate(text string) bool { return privateKey().MatchString(text) }

// ParseRecipient reads one public key of age or SSH. It skips lines that begin with #, and an age
// key may be wrapped. Errors: CodeInvalid.
func ParseRecipient(text string) (r Recipient, err error) {
	var lines []string
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			lines = append(lines, line)
		}
	}
	switch {
	case IsPrivate(text):
		return r, warden.Hint(invalid("this is a private key, which only its holder should have"), "give the public key: the output of `age-keygen -y FILE`, or a file such as id_ed25519.pub")
	case len(lines) == 0:
		return r, invalid("the text has no public key")
	case len(lines) > 1 && IsRecipient(lines[1]):
		return r, warden.Hint(invalid("the text has several keys"), "give one key at a time")
	case strings.HasPrefix(strings.ToLower(lines[0]), "age1"):
		r, err = ageRecipient(strings.Join(lines, ""))
	default:
		r, err = sshRecipient(lines[0])
	}
	if err != nil {
		return r, err
	}
	if len(r.Key) > warden.BackupRecipientBytes {
		return r, invalid("the key has %d characters; the limit is %d", len(r.Key), warden.BackupRecipientBytes)
	}
	// age refuses a point of low order only when it encrypts.
	if _, err := age.Encrypt(io.Discard, r.Age); err != nil {
		return r, invalid("age cannot encrypt to this key: %v", err)
	}
	return r, nil
}

func ageRecipient(text string) (Recipient, error) {
	key := strings.ToLower(strings.Join(strings.Fields(text), ""))
	//lint:ignore SA1019 Users bring X25519 keys, because Debian 12's age-keygen makes no others.
	found, err := age.ParseRecipients(strings.NewReader(key))
	if err != nil {
		return Recipient{}, invalid("the age key is mistyped, or needs a plugin, which Warden does not run")
	}
	return Recipient{Key: key, Name: warden.Cut(key, 62), Age: found[0]}, nil
}

func sshRecipient(line string) (r Recipient, _ error) {
	public, comment, _, _, err := ssh.ParseAuthorizedKey([]byte(line))
	if err != nil {
		return r, invalid("the key is mistyped, or is neither an age key nor an SSH public key")
	}
	//lint:ignore SA1019 Users bring SSH keys. The keys that Warden makes are post-quantum.
	if r.Age, err = agessh.ParseRecipient(line); err != nil {
		return r, invalid("age cannot encrypt to this %s key; age needs Ed25519, or RSA with at least 2048 bits", public.Type())
	}
	if r.Name = ssh.FingerprintSHA256(public); comment != "" && warden.Printable(comment) {
		r.Name = comment
	}
	r.Key = strings.TrimSpace(string(ssh.MarshalAuthorizedKey(public)))
	return r, nil
}

func invalid(format string, args ...any) error {
	return warden.Errorf(warden.CodeInvalid, "", format, args...)
}
