package backupfile

import (
	"bytes"
	"encoding/base64"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"

	"filippo.io/age"

	"warden"
	"warden/api"
	"warden/backup/backupkey"
	"warden/internal/agefile"
)

// This file has the age encryption around the frames.

// headerMax bounds age's header, in bytes. A recipient takes less than 3 KB.
const headerMax = 256 << 10

// Label is what a backup says about itself in clear. Anybody can forge a label, so it only helps to
// find the right key. The label is empty if somebody has encrypted the file again with age.
type Label struct {
	ClusterID string
	KeyIDs    []string
	// Epoch is the cluster's audit epoch, which increases with each restore and each recovery.
	Epoch uint64
}

// labelled is a recipient that also adds the label to age's header.
type labelled struct {
	age.Recipient
	label *age.Stanza
}

// WrapWithLabels passes on age's own labels, which tell post-quantum recipients from classic ones.
func (l labelled) WrapWithLabels(fileKey []byte) (stanzas []*age.Stanza, labels []string, err error) {
	if r, ok := l.Recipient.(age.RecipientWithLabels); ok {
		stanzas, labels, err = r.WrapWithLabels(fileKey)
	} else {
		stanzas, err = l.Wrap(fileKey)
	}
	return slices.Insert(stanzas, 0, l.label), labels, err
}

// Encrypt returns a writer that encrypts to the recipients in the cluster's record.
func Encrypt(to io.Writer, c *api.Cluster) (io.WriteCloser, error) {
	if err := c.CheckBackupReady(); err != nil {
		return nil, err
	}
	var recipients []age.Recipient
	for _, stored := range c.BackupRecipients {
		r, err := backupkey.ParseRecipient(stored.Key)
		if err != nil {
			return nil, err
		}
		recipients = append(recipients, r.Age)
	}
	label := &age.Stanza{Type: backupkey.LabelStanza, Args: append([]string{c.Id}, c.BackupKeyIDs()...)}
	if c.AuditEpoch > 0 { // Earlier releases would take a further argument for a key.
		label.Body = strconv.AppendUint(nil, c.AuditEpoch, 10)
	}
	recipients[0] = labelled{recipients[0], label}
	return age.Encrypt(to, recipients...)
}

// ReadLabel reads the label of a backup, which needs no key. Errors: CodeInvalid for a file of
// another kind; CodeCorrupt.
func ReadLabel(r io.ReadSeeker) (Label, error) {
	header, err := readHeader(r)
	return labelOf(header), err
}

func labelOf(header []byte) Label {
	_, rest, _ := strings.Cut(string(header), "\n-> "+backupkey.LabelStanza+" ")
	line, rest, _ := strings.Cut(rest, "\n")
	words := strings.Fields(line) // age has checked that the line is printable ASCII.
	if len(words) < 2 || len(line) > 1024 {
		return Label{}
	}
	encoded, _, _ := strings.Cut(rest, "\n")
	body, _ := base64.RawStdEncoding.DecodeString(encoded)
	epoch, _ := strconv.ParseUint(string(body), 10, 64) // An empty body stands for 0.
	return Label{words[0], words[1:], epoch}
}

func rewind(r io.Seeker) error {
	_, err := r.Seek(0, io.SeekStart)
	return warden.Recode(warden.CodeInvalid, "", err)
}

func readHeader(r io.ReadSeeker) ([]byte, error) {
	if err := rewind(r); err != nil {
		return nil, err
	}
	start, err := io.ReadAll(io.LimitReader(agefile.Binary(r), headerMax))
	if err != nil {
		return nil, unreadable(err)
	}
	header, err := age.ExtractHeader(bytes.NewReader(start))
	intact := strings.HasPrefix(backupkey.AgeMagic, string(start[:min(len(start), len(backupkey.AgeMagic))]))
	switch {
	case err == nil:
		return header, nil
	case len(start) == 0:
		return nil, warden.Hint(warden.Errorf(warden.CodeCorrupt, "", "the file is empty"), warden.HintOf(errCutShort))
	case intact && len(start) < chunk:
		return nil, errCutShort
	case intact:
		return nil, changed("its header is malformed")
	case bytes.HasPrefix(start, []byte("age-encryption.org/v1\r")), bytes.HasPrefix(start, []byte("\xff\xfea\x00g\x00e\x00")):
		return nil, warden.Hint(changed("a program has converted it as if it were text"), "copy the file in binary mode, and not through PowerShell's >")
	}
	return nil, warden.Errorf(warden.CodeInvalid, "", "the file is not a Warden backup: it does not begin like an age file")
}

// unwrap finds the key of this one file. Later passes use that key, so they do not ask for a
// passphrase again, and they fail if another file has taken the place of the first.
func unwrap(r io.ReadSeeker, keys []age.Identity) (age.Identity, error) {
	header, err := readHeader(r)
	if err != nil {
		return nil, err
	}
	fileKey, err := age.DecryptHeader(header, keys...)
	if err == nil {
		return age.NewInjectedFileKeyIdentity(fileKey), nil
	}
	if own, ok := errors.AsType[*warden.Error](err); ok {
		return nil, own
	}
	label := labelOf(header)
	named := slices.ContainsFunc(keys, func(k age.Identity) bool { return slices.Contains(label.KeyIDs, backupkey.IDOf(k)) })
	if _, unmatched := errors.AsType[*age.NoIdentityMatchError](err); len(keys) > 0 && (named || !unmatched) {
		return nil, changed("its header fails authentication")
	}
	return nil, label.wrongKey()
}

// wrongKey returns the error for a key that does not open the file. The code is CodeWrongKey.
func (l Label) wrongKey() error {
	if l.ClusterID == "" {
		return warden.Errorf(warden.CodeWrongKey, "", "the file is encrypted to another key")
	}
	return warden.Hint(warden.Errorf(warden.CodeWrongKey, "", "the file is encrypted to another key: it needs backup key %s of cluster %s", strings.Join(l.KeyIDs, " or "), l.ClusterID),
		"a backup opens only with the keys that the cluster had when the backup was made")
}

// decrypt reads the file from its start.
func decrypt(r io.ReadSeeker, fileKey age.Identity) (*frameReader, error) {
	if err := rewind(r); err != nil {
		return nil, err
	}
	file := &ciphertext{from: agefile.Binary(r)}
	plain, err := age.Decrypt(file, fileKey)
	if err != nil {
		return nil, file.explain()
	}
	return newFrameReader(plaintext{plain, file})
}

// ciphertext remembers how the last read of the file ended, because age's errors have no types.
type ciphertext struct {
	from   io.Reader
	offset int64
	err    error
}

func (c *ciphertext) Read(p []byte) (n int, _ error) {
	n, c.err = c.from.Read(p)
	c.offset += int64(n)
	return n, c.err
}

// explain names the cause of an error of age.
func (c *ciphertext) explain() error {
	switch c.err {
	case nil:
		return changed("authentication fails within the 64 KiB before byte %d", c.offset)
	case io.EOF:
		return errCutShort
	}
	return unreadable(c.err)
}

// unreadable gives a code to an error of the file's reader.
func unreadable(err error) error {
	if warden.CodeOf(err) == warden.CodeCorrupt {
		return err
	}
	return warden.Recode(warden.CodeUnavailable, "", err)
}

// plaintext replaces the errors of age's reader with their causes.
type plaintext struct {
	from io.Reader
	file *ciphertext
}

func (r plaintext) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	if err != nil && err != io.EOF {
		err = r.file.explain()
	}
	return n, err
}

func changed(format string, args ...any) error {
	return warden.Hint(warden.Errorf(warden.CodeCorrupt, "the file was changed or damaged", format, args...), "use another copy of the file, or another backup")
}
