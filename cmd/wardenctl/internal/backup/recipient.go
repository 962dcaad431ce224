package backup

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/backup/backupkey"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/invisible"
	"warden/internal/keys/keyio"
)

func recipientCommand(c *cli.Run) *cobra.Command {
	return opt.Group("recipient", "Manage the public keys to which backups are encrypted", "  wardenctl backup recipient ls",
		recipientAddCommand(c), recipientListCommand(c), recipientRemoveCommand(c))
}

// backupSettings returns the cluster's record. It fails if the caller may not see the recipients.
func backupSettings(ctx context.Context, d *cli.Daemon, local bool) (*api.Cluster, error) {
	found, err := cli.Listed(ctx, d, api.Kind_KIND_CLUSTER, local, (*api.Object).GetCluster)
	switch {
	case err != nil:
		return nil, err
	case len(found) == 0:
		return nil, (*api.Cluster)(nil).CheckBackupReady()
	case found[0].GetIssuingGeneration() == 0:
		// An operator who is limited to zones gets a short record.
		return nil, warden.Errorf(warden.CodeDenied, "reading the backup recipients", "only auditors and admins may see them")
	}
	return found[0], nil
}

func recipientAddCommand(c *cli.Run) *cobra.Command {
	request := &api.AddBackupRecipientRequest{}
	var keys []string
	cmd := &cobra.Command{
		Use:   "add KEY|FILE|-",
		Short: "Encrypt later backups to an age or SSH public key, too",
		Long: `Encrypt later backups to an age or SSH public key, too, and print the ID of the key. Whoever has the private key
and a backup has every secret and key that the managers store. A file may have several keys, one on each line.

Either all recipients are post-quantum keys, like those of "wardenctl backup key", or none is. SSH keys are not post-quantum.`,
		Example: `  wardenctl backup recipient add --name alice ~/.ssh/id_ed25519.pub
  age-keygen -y safe.key | wardenctl backup recipient add -`,
		Args: opt.Takes(1, 1),
		PreRunE: func(cmd *cobra.Command, args []string) (err error) {
			if keys, err = ReadRecipients(cmd.Context(), c, args[0]); err == nil && len(keys) > 1 && request.Name != "" {
				return warden.Hint(warden.Errorf(warden.CodeUsage, "", "--name names one key, but the file has %d", len(keys)),
					"leave out --name, or add one key at a time")
			}
			return err
		},
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			for _, request.Key = range keys {
				if err := c.Outcome(d.Control.AddBackupRecipient(ctx, request)); err != nil {
					return err
				}
				request.Replace = false // The later keys join the first one.
				if err := c.Println(api.BackupKeyID(request.Key)); err != nil {
					return err
				}
			}
			return nil
		}),
	}
	cmd.Flags().StringVar(&request.Name, "name", "", "`NAME` of the key in the list of recipients")
	cmd.Flags().BoolVar(&request.Replace, "replace", false, "remove all other recipients")
	return cmd
}

func recipientListCommand(c *cli.Run) *cobra.Command {
	flags := cli.ListFlags{Keys: []string{"id", "name"}}
	return flags.Ls(&cobra.Command{
		Short:   "List the recipients of backups",
		Example: "  wardenctl backup recipient ls\n  wardenctl backup recipient ls --format '{{.Key}}'",
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			f, err := flags.Wanted(ctx, c, d)
			if err != nil {
				return err
			}
			cluster, err := backupSettings(ctx, d, flags.Local)
			if err != nil {
				return err
			}
			var rows []ui.Row
			for _, r := range cluster.GetBackupRecipients() {
				if f.Fits("id", opt.Prefix(r.GetId())) && f.Fits("name", opt.Prefix(r.GetName())) {
					rows = append(rows, ui.Row{"ID": r.GetId(), "Name": r.GetName(), "Type": r.Type(), "Key": r.GetKey()})
				}
			}
			return flags.Print(c,
				ui.Listing{Fields: []string{"ID", "Name", "Type", "Key"}, Shown: []string{"ID", "Name", "Type"}, Rows: ui.RowsOf(rows)})
		}),
	})
}

func recipientRemoveCommand(c *cli.Run) *cobra.Command {
	return &cobra.Command{
		Use:     "rm RECIPIENT...",
		Aliases: []string{"remove"},
		Short:   "Stop encrypting backups to a key",
		Long:    "Stop encrypting backups to the recipient with this ID or name. Its key still opens the earlier backups.",
		Example: "  wardenctl backup recipient rm alice",
		Args:    opt.Takes(1, -1),
		RunE:    c.With(c.Removal(api.ControlClient.RemoveBackupRecipient)),
	}
}

// ReadRecipients returns the keys of all values, each key once. A value is a public key, or the
// path of a file with public keys. The client does the parsing, so that a private key given by
// mistake never leaves this machine.
func ReadRecipients(ctx context.Context, c *cli.Run, values ...string) (keys []string, _ error) {
	const op = "reading the recipient"
	var all []backupkey.Recipient
	for _, text := range values {
		if !backupkey.IsRecipient(invisible.Trim(text)) && !backupkey.IsPrivate(text) {
			raw, err := c.ReadText(ctx, "public key", text, warden.BackupRecipientsMax*warden.BackupRecipientBytes)
			if err != nil {
				return nil, err
			}
			text = string(raw)
		}
		found, err := keyio.ParseRecipients(text)
		// Release 0.4 ignores all lines after an SSH key, unless the next one starts with a key.
		// An upgrade must not turn those ignored keys, as in authorized_keys, into recipients.
		if first, notOne := backupkey.ParseRecipient(text); notOne == nil && (err != nil || len(found) > 1) {
			c.Warn("only the first key of the file is used, because other text follows it; to use all keys, write only a key on each line")
			found = []backupkey.Recipient{first}
		} else if err != nil {
			return nil, warden.Wrap(op, err)
		}
		for _, r := range found {
			if !slices.Contains(keys, r.Key) {
				all, keys = append(all, r), append(keys, r.Key)
			}
		}
	}
	if len(keys) > warden.BackupRecipientsMax {
		return nil, warden.Errorf(warden.CodeTooLarge, op+"s", "there are %d keys; the limit is %d", len(keys), warden.BackupRecipientsMax)
	}
	return keys, warden.Wrap(op+"s", keyio.CheckMix(all))
}
