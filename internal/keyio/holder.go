package keyio

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"filippo.io/age"
	"filippo.io/age/agessh"
	"filippo.io/age/armor"
	"golang.org/x/crypto/ssh"

	"warden"
	"warden/internal/textfile"
)

// holder is the person who gets one share. Each of the holder's keys opens the share.
type holder struct {
	name       string
	keys       []string // one spelling for each recipient
	recipients []age.Recipient
}

var (
	// publicKey tells a key from the path of a file.
	publicKey  = regexp.MustCompile(`^(?i:age1[0-9a-z]{20,}$|(ssh|ecdsa|sk)-\S+\s+AAAA)`)
	privateKey = regexp.MustCompile(`(?i)AGE-SECRET-KEY-|PRIVATE KEY-----`)
)

// readHolder reads a value of --share-to. No error quotes a private key.
func readHolder(value string) (h holder, err error) {
	text := strings.TrimSpace(value)
	if !publicKey.MatchString(text) && !privateKey.MatchString(text) {
		raw, err := readFile(value)
		if err != nil {
			return h, fmt.Errorf("the value is neither a public key nor a readable file: %w", err)
		}
		h.name, text = value, string(textfile.Decode(raw))
	}
	if privateKey.MatchString(text) {
		return h, errors.New("this is a private key, which only its holder should have")
	}
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		if err := h.add(line); err != nil {
			return h, err
		}
	}
	if len(h.keys) == 0 {
		return h, fmt.Errorf("%s has no public key", value)
	}
	// age refuses points of low order, and a mix of post-quantum and other keys, only here.
	_, err = h.encrypt(nil)
	return h, err
}

// add adds one public key.
func (h *holder) add(line string) error {
	if key := strings.ToLower(line); strings.HasPrefix(key, "age1") {
		found, err := age.ParseRecipients(strings.NewReader(key))
		if err != nil {
			return errors.New("the age key is mistyped, or needs a plugin, which Warden does not run")
		}
		h.name, h.keys, h.recipients = cmp.Or(h.name, warden.Cut(key, 62)), append(h.keys, key), append(h.recipients, found...)
		return nil
	}
	public, comment, _, _, err := ssh.ParseAuthorizedKey([]byte(line))
	if err != nil {
		return errors.New("the key is mistyped, or is neither an age key nor an SSH public key")
	}
	recipient, err := agessh.ParseRecipient(line)
	if err != nil {
		return fmt.Errorf("age cannot encrypt to this %s key; age needs Ed25519, or RSA with at least 2048 bits", public.Type())
	}
	if !warden.Printable(comment) {
		comment = ""
	}
	key := ssh.FingerprintSHA256(public)
	h.name, h.keys, h.recipients = cmp.Or(h.name, comment, key), append(h.keys, key), append(h.recipients, recipient)
	return nil
}

// overlaps reports whether two holders have a key in common.
func (h holder) overlaps(other holder) bool {
	return slices.ContainsFunc(h.keys, func(key string) bool { return slices.Contains(other.keys, key) })
}

// encrypt returns text as an armoured age file.
func (h holder) encrypt(text []byte) ([]byte, error) {
	var out bytes.Buffer
	armoured := armor.NewWriter(&out)
	w, err := age.Encrypt(armoured, h.recipients...)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(text)
	err = errors.Join(err, w.Close(), armoured.Close())
	return out.Bytes(), err
}
