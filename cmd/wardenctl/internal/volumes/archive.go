package volumes

import (
	"bytes"
	"io"
	"os"

	"filippo.io/age"
	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/backup/backupkey"
	"warden/internal/backupcmd"
	"warden/internal/durable"
	"warden/internal/volumelabel"
)

// archive is an encrypted file, with the key that opens only this file.
type archive struct {
	*os.File
	key   []byte
	label volumelabel.Label
}

func openArchive(cmd *cobra.Command, path string, identities []string) (a *archive, err error) {
	a = &archive{}
	if a.File, err = backupcmd.OpenFile(path, identities); err != nil {
		return nil, err
	}
	header, err := age.ExtractHeader(a.content())
	switch {
	case err != nil:
		err = warden.Errorf(warden.CodeCorrupt, "", "the file is damaged, or was not encrypted with age")
	case bytes.HasPrefix(header, []byte(backupkey.FileStart)):
		err = warden.Errorf(warden.CodeInvalid, "", "the file is the backup of a cluster, and not of a volume")
	default:
		var keys []age.Identity
		if keys, err = backupcmd.ReadKeys(cmd, identities, ""); err == nil {
			if a.key, err = age.DecryptHeader(header, keys...); err != nil {
				err = warden.Errorf(warden.CodeWrongKey, "", "the key does not open the file: %w", err)
			}
		}
	}
	if err == nil {
		_, err = age.DecryptHeader(header, a.label.Reading(age.NewInjectedFileKeyIdentity(a.key)))
	}
	if err != nil {
		a.Close()
		return nil, warden.Wrap("opening "+path, err)
	}
	return a, nil
}

// content returns a reader of the file from its start.
func (a *archive) content() io.Reader { return io.NewSectionReader(a.File, 0, 1<<62) }

// keyFor returns the file's key, encrypted to the recipient.
func (a *archive) keyFor(recipient string) ([]byte, error) {
	to, err := age.ParseHybridRecipient(recipient)
	if err != nil {
		return nil, warden.Errorf(warden.CodeInvalid, "", "the node's key is malformed")
	}
	sealed, err := age.EncryptReader(bytes.NewReader(a.key), to)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(sealed)
}

// upload sends the key and the archive, until the call ends.
func (t *transfer) upload(stream api.Control_RestoreVolumeClient, key []byte, archive io.Reader) {
	buffer := make([]byte, api.TransferChunkMax)
	for in := (&api.TransferInput{Key: key}); stream.Send(&api.RestoreVolumeInput{Input: in}) == nil && !in.End; {
		n, err := archive.Read(buffer)
		if err != nil && err != io.EOF {
			t.cancel(durable.InputError("reading the backup", err))
			return
		}
		in = &api.TransferInput{Data: buffer[:n], End: err == io.EOF}
		t.progress.Add(n)
	}
}
