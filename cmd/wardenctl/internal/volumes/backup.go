package volumes

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/backup/backupkey"
	"warden/cmd/wardenctl/internal/backup"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/running/volumelabel"
)

func backupCommand(c *cli.Run) *cobra.Command {
	t := newTransfer(c)
	var recipients []string
	cmd := &cobra.Command{
		Use:   "backup --recipient KEY [flags] VOLUME FILE|-",
		Short: "Stop a volume's tasks, write an encrypted archive of it, and start them again",
		Long: `Write a volume as a tar archive to a file on this machine, or with - to standard output. The node encrypts the archive
with age. The file gets its name only when it is complete.

The file replaces an earlier archive of the same data. An archive of another volume, or from before the volume was lost, moved or
restored, is kept as FILE.kept-TIME, with a warning. The command refuses to replace any other file.

The tasks that use the volume are stopped meanwhile. With --live they keep running, and the archive is not a snapshot: a database
may not be able to start from it.

To read the archive without Warden:
	age -d -i KEYFILE FILE | tar -x --numeric-owner --xattrs --xattrs-include='*'`,
		Example:           "  wardenctl volume backup --recipient backup.pub data data.tar.age",
		Args:              opt.Takes(2, 2),
		ValidArgsFunction: c.FirstName(api.Kind_KIND_VOLUME, cobra.ShellCompDirectiveDefault),
		PreRunE: func(cmd *cobra.Command, args []string) error {
			if len(recipients) == 0 {
				return opt.Usage(cmd, "--recipient is missing")
			}
			var err error
			if t.request.Recipients, err = backup.ReadRecipients(cmd.Context(), c, recipients...); err != nil {
				return err
			}
			return backup.CheckTarget(c, args[1], "a volume", isVolumeBackup)
		},
		RunE: t.run(func(ctx context.Context, args []string) error { return t.backUp(ctx, args[0], args[1]) }),
	}
	t.addFlags(cmd, "`NODE` whose volume to back up, if several nodes have a volume with that name")
	cmd.Flags().StringArrayVarP(&recipients, "recipient", "r", nil, "public `KEY` of age or SSH, or a file with such keys; may be repeated")
	cmd.Flags().BoolVar(&t.request.Live, "live", false, "let the tasks keep running and writing")
	return cmd
}

// isVolumeBackup tells from the start of a file whether it is the backup of a volume.
func isVolumeBackup(start string) bool {
	return strings.HasPrefix(start, backupkey.AgeMagic+"-> "+backupkey.VolumeStanza+" ")
}

// whyKeep is the backup.KeepRule for volumes. A slot that loses its volume gets another folder. The
// rule therefore keeps the last archive from before a loss, even if the loss has been accepted, and
// replaces the later ones.
func whyKeep(oldFile, nextFile io.ReadSeeker) string {
	old, next := volumelabel.Read(oldFile), volumelabel.Read(nextFile)
	place := &api.VolumePlace{Volume: next.Volume, Zone: next.Zone, ClusterId: next.Cluster, Slot: next.Slot}
	switch from, to := differences(old, place); {
	case from != "" && next.Volume != "":
		return "it is from " + from + ", and the new one is from " + to
	case old.Source == "" || next.Source == "":
		return "the labels do not show that both archives are from the same volume"
	case old.Source != next.Source:
		return "it is from another folder: the volume may have been lost, moved, restored or created again since"
	}
	return ""
}

func (t *transfer) backUp(ctx context.Context, volume, path string) error {
	t.request.References = []string{volume}
	if goOn, err := t.sign(ctx, &api.VolumeLine{Volume: volume, Recipients: t.request.Recipients}); !goOn {
		return err
	}
	t.outcome = func(context.Context) (text, hint string) {
		if text = path + " was not written"; path == "-" {
			text = "the output is incomplete"
		}
		return "the data of volume " + warden.Clip(volume) + " is unchanged, and " + text, tasksRestart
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
	target := path
	if path == "-" {
		target, err = "standard output", receive(t.c.Stdout)
	} else {
		_, err = backup.Save(t.c, path, receive, whyKeep)
	}
	if err != nil {
		return err
	}
	if sent.Devices > 0 {
		t.c.Warn("the backup lacks the volume's %d device nodes", sent.Devices)
	}
	t.say("Wrote %s to %s.", ui.Amount(sent.Bytes), target)
	if err := t.recordBackup(ctx); err != nil {
		t.c.Warn("the backup is complete, but `wardenctl volume ls` may not show it: %v", api.FromError(err))
	}
	return nil
}

// recordBackup tells the managers that the whole archive is saved.
func (t *transfer) recordBackup(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), outcomeFor)
	defer cancel()
	request := api.Clone(t.request)
	request.Saved = true
	stream, err := t.d.Control.BackUpVolume(ctx, request)
	if err != nil {
		return err
	}
	return t.follow(stream, func(*api.TransferOutput) error { return nil }, nil)
}
