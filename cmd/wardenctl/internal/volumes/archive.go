package volumes

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"
	"os"
	"strings"

	"filippo.io/age"
	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/backup/backupkey"
	"warden/cmd/wardenctl/internal/backup"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/backupcmd"
	"warden/internal/durable"
	"warden/internal/volumelabel"
)

func backupCommand(c *cli.Run) *cobra.Command {
	t := newTransfer(c)
	var recipients []string
	cmd := &cobra.Command{
		Use:   "backup --recipient KEY [flags] VOLUME FILE|-",
		Short: "Write an encrypted archive of a volume to a file",
		Long: `Write a volume as a tar archive to a file on this machine, or with - to standard output. The node encrypts the archive
with age. The file gets its name only when it is complete. It may replace an earlier backup of any volume, but no other file.

The tasks that use the volume are stopped meanwhile. With --live they keep running, and the archive is not a snapshot: a database
may not be able to start from it.

To read the archive without Warden: age -d -i KEYFILE FILE | tar -x --numeric-owner --xattrs --xattrs-include='*'`,
		Example:           "  wardenctl volume backup --recipient backup.pub data data.tar.age",
		Args:              opt.Takes(2, 2),
		ValidArgsFunction: c.FirstName(api.Kind_KIND_VOLUME, cobra.ShellCompDirectiveDefault),
		PreRunE: func(cmd *cobra.Command, args []string) error {
			if len(recipients) == 0 {
				return opt.Usage(cmd, "--recipient is missing")
			}
			var parsed []age.Recipient
			for _, text := range recipients {
				r, err := backup.ReadRecipient(cmd.Context(), c, text)
				if err != nil {
					return err
				}
				t.request.Recipients, parsed = append(t.request.Recipients, r.Key), append(parsed, r.Age)
			}
			// The node would find this out only after the tasks have stopped.
			if _, err := age.Encrypt(io.Discard, parsed...); err != nil {
				return warden.Recode(warden.CodeInvalid, "reading the recipients", err)
			}
			return backup.CheckTarget(c, args[1], isVolumeBackup)
		},
		RunE: t.run(func(ctx context.Context, args []string) error { return t.backUp(ctx, args[0], args[1]) }),
	}
	t.addFlags(cmd, "`NODE` whose volume to back up, if several nodes have a volume with that name")
	cmd.Flags().StringArrayVarP(&recipients, "recipient", "r", nil, "public `KEY` of age or SSH, or a file with one; may be repeated")
	cmd.Flags().BoolVar(&t.request.Live, "live", false, "let the tasks keep running and writing")
	return cmd
}

// isVolumeBackup tells from the start of a file whether it is the backup of a volume.
func isVolumeBackup(start string) bool {
	return strings.HasPrefix(start, backupkey.AgeMagic+"-> "+backupkey.VolumeStanza+" ")
}

func (t *transfer) backUp(ctx context.Context, volume, path string) error {
	t.request.References = []string{volume}
	if goOn, err := t.sign(ctx, &api.VolumeLine{Volume: volume, Recipients: t.request.Recipients}); !goOn {
		return err
	}
	var sent *api.VolumeReceipt
	receive := func(w io.Writer) error {
		sum, size := sha256.New(), uint64(0)
		if t.zone != nil {
			w = io.MultiWriter(w, sum)
		}
		stream, err := t.d.Control.BackUpVolume(ctx, t.request, api.ReuseTransferData())
		if err != nil {
			return err
		}
		err = t.follow(stream, func(out *api.TransferOutput) (err error) {
			if out.Receipt != nil {
				sent, err = t.receipt(out, volume, t.request.Node, api.VolumeReceipt_SENT)
				return err
			}
			size += uint64(len(out.Data))
			t.progress.Add(len(out.Data))
			_, err = w.Write(out.Data)
			return ui.WriteFailed(err)
		}, func() bool { return sent != nil })
		if err == nil && (sent.Bytes != size || t.zone != nil &&
			(!bytes.Equal(sent.Archive, sum.Sum(nil)) || sent.Live != t.request.Live)) {
			return warden.Errorf(warden.CodeCorrupt, "receiving the backup", "the archive does not match the node's receipt or the request")
		}
		return err
	}
	var err error
	if path == "-" {
		path, err = "standard output", receive(t.c.Stdout)
	} else {
		err = durable.WriteStream(path, receive)
	}
	if err != nil {
		return err
	}
	if sent.Devices > 0 {
		t.c.Warn("the backup lacks the volume's %d device nodes", sent.Devices)
	}
	t.say("Wrote %s to %s.", ui.Mebibytes(sent.Bytes), path)
	return nil
}

func restoreCommand(c *cli.Run) *cobra.Command {
	t := newTransfer(c)
	var identities []string
	var file *archive
	cmd := &cobra.Command{
		Use:   "restore [--identity KEYFILE] [flags] VOLUME FILE",
		Short: "Replace the data of a volume with a backup",
		Long: `Replace the data of a volume with a backup, or with any tar archive that age has encrypted. The tasks that use the volume
are stopped meanwhile. The node keeps the old data until the whole archive is on its disk, so it needs room for both.

Old data can hold old passwords. The command therefore runs the jobs that renew the passwords of the volume's services, and
names the secrets that have changed since the backup.

If the volume's node is lost, remove that node, and name another one with --node. The task that lost the volume then starts there.

` + backupcmd.KeyHelp + ` The key stays on this machine: the node gets only the key of this one file.`,
		Example: "  wardenctl volume restore --identity backup.key data data.tar.age\n" +
			"  wardenctl volume restore --identity backup.key --node w2 --for db.2 data data.tar.age",
		Args:              opt.Takes(2, 2),
		ValidArgsFunction: c.FirstName(api.Kind_KIND_VOLUME, cobra.ShellCompDirectiveDefault),
	}
	restore := t.run(func(ctx context.Context, args []string) error { return t.restore(ctx, args[0], file) })
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if file, err = openArchive(cmd, args[1], identities); err != nil {
			return err
		}
		defer file.Close()
		defer clear(file.key)
		return restore(cmd, args)
	}
	t.addFlags(cmd, "`NODE` to restore on; required unless exactly one node has the volume")
	backupcmd.IdentityFlag(cmd, &identities)
	cmd.Flags().StringVar(&t.request.Owner, "for", "", "`SERVICE[.SLOT]` that gets the restored volume, if several slots lack one")
	return cmd
}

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

func (t *transfer) restore(ctx context.Context, volume string, file *archive) error {
	t.request.References = []string{volume}
	if made := file.label.Time; !made.IsZero() {
		t.request.ArchivedNs = made.UnixNano()
	}
	line := &api.VolumeLine{Volume: volume, To: t.request.Node}
	if t.zone != nil {
		sum := sha256.New()
		if _, err := io.Copy(sum, file.content()); err != nil {
			return durable.InputError("reading the backup", err)
		}
		line.Archive = sum.Sum(nil)
	}
	if goOn, err := t.sign(ctx, line); !goOn {
		return err
	}
	stream, err := t.d.Control.RestoreVolume(ctx)
	if err != nil {
		return err
	}
	// Recv returns the reason for a failure.
	_ = stream.Send(&api.RestoreVolumeInput{Start: t.request})
	step := api.VolumeReceipt_READY
	err = t.follow(stream, func(out *api.TransferOutput) error {
		if out.Receipt == nil {
			return nil
		}
		r, err := t.receipt(out, volume, t.request.Node, step)
		if err != nil || step == api.VolumeReceipt_STORED {
			step = api.VolumeReceipt_STEP_UNSPECIFIED
			return err
		}
		key, err := file.keyFor(r.Recipient)
		if step = api.VolumeReceipt_STORED; err == nil {
			t.sending.Go(func() { t.upload(stream, key, file.content()) })
		}
		return err
	}, func() bool { return step == api.VolumeReceipt_STEP_UNSPECIFIED })
	if err != nil {
		return err
	}
	t.say("Restored volume %s.", volume)
	return nil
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
