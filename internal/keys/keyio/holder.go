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

	"warden"
	"warden/backup/backupkey"
	"warden/internal/invisible"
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
	text := strings.TrimFunc(value, invisible.Stray)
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
	all, err := ParseRecipients(text)
	if err != nil {
		return h, warden.Wrap(h.name, err)
	}
	for _, r := range all {
		h.name, h.keys, h.recipients = cmp.Or(h.name, r.Name), append(h.keys, r.Key), append(h.recipients, r.Age)
	}
	return h, nil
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
