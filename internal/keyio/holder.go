package keyio

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"filippo.io/age"
	"filippo.io/age/armor"

	"warden/backup/backupkey"
	"warden/internal/textfile"
)

// holder is the person who gets one share. Each of the holder's keys opens the share.
type holder struct {
	name       string
	keys       []string // one spelling for each recipient
	recipients []age.Recipient
}

// readHolder reads a value of --share-to. No error quotes a private key.
func readHolder(value string) (h holder, err error) {
	text := strings.TrimSpace(value)
	if !backupkey.IsRecipient(text) && !backupkey.IsPrivate(text) {
		raw, err := readFile(value)
		if err != nil {
			return h, fmt.Errorf("the value is neither a public key nor a readable file: %w", err)
		}
		h.name, text = value, string(textfile.Decode(raw))
	}
	if backupkey.IsPrivate(text) {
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
	// age refuses a mix of post-quantum and other keys only here.
	_, err = h.encrypt(nil)
	return h, err
}

// add adds one public key.
func (h *holder) add(line string) error {
	r, err := backupkey.ParseRecipient(line)
	if err != nil {
		return err
	}
	h.name, h.keys, h.recipients = cmp.Or(h.name, r.Name), append(h.keys, r.Key), append(h.recipients, r.Age)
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
