package volumes

import (
	"context"
	"crypto/sha256"
	"io"
	"time"

	"github.com/spf13/cobra"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/clients/backupcmd"
	"warden/internal/durable"
)

func restoreCommand(c *cli.Run) *cobra.Command {
	t := newTransfer(c)
	var identities []string
	var file *archive
	cmd := &cobra.Command{
		Use:   "restore [--identity KEYFILE] [flags] VOLUME FILE|-",
		Short: "Replace the data of a volume with a backup",
		Long: `Replace the data of a volume with a backup, or with any tar archive. The tasks that use the volume
are stopped meanwhile. The node keeps the old data until the whole archive is on its disk, so it needs room for both.

The archive may be compressed with gzip, bzip2 or zstd, and encrypted with age. With -, it comes from standard input. A plain
archive needs no key, and is encrypted on the way. A guarded zone takes only encrypted files.

If the archive is from another volume, the command warns, and asks at a terminal. The node keeps the replaced data for a day, while
its disk has room, and "wardenctl volume revert" brings it back.

If the volume's node is lost, remove that node, and name another one with --node.

# Passwords
Old data can hold old passwords. The command therefore runs the jobs that renew the passwords of the volume's services, and
names the secrets that have changed since the backup.

# A lost node
If the volume's node is lost, remove that node, and name another one with --node. The task that lost the volume then starts there.

# The key
` + backupcmd.KeyHelp + ` The key stays on this machine: the node gets only the key of this one file.`,
		Example: "  wardenctl volume restore --identity backup.key data data.tar.age\n" +
			"  docker cp db:/data/. - | wardenctl volume restore data -\n" +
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
	cmd.Flags().Lookup("yes").Usage = "do not ask after a warning, or before signing"
	backupcmd.IdentityFlag(cmd, &identities)
	cmd.Flags().Uint8("strip-components", 0, "drop the first `N` folders of each path in the archive, as tar does")
	cmd.Flags().StringVar(&t.request.Owner, "for", "", "`SERVICE[.SLOT]` that gets the restored volume, if several slots lack one")
	return cmd
}

func (t *transfer) restore(ctx context.Context, volume string, file *archive) error {
	t.request.References, t.outcome = []string{volume}, t.swapOutcome
	if err := t.check(ctx, volume, file); err != nil {
		return err
	}
	// Scripts for release 0.4 must keep working, so an encrypted, uncompressed file may use the
	// whole disk.
	t.request.SpareDisk, t.request.ArchiveBytes = file.key == nil || file.file == nil || file.compressed, file.size()
	if err := t.askBeforeRestore(ctx, file); err != nil {
		return err
	}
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
	begun := time.Now()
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
			t.sayKept(r.GetReplaced(), time.Since(begun)) // The way back precedes all other hints.
			t.explain(file, r.GetFindings())
			return err
		}
		step = api.VolumeReceipt_STORED
		return t.send(endWatcher{stream, t}, file, r)
	}, func() bool { return step == api.VolumeReceipt_STEP_UNSPECIFIED })
	if err != nil {
		return err
	}
	t.say("Restored volume %s.", volume)
	return nil
}
