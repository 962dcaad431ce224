package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/backup/backupkey"
)

func backupRecipientCommand(c *cli) *cobra.Command {
	return group("recipient", "Manage the public keys to which backups are encrypted", "  wardenctl backup recipient ls",
		recipientAddCommand(c), recipientListCommand(c), recipientRemoveCommand(c))
}

// backupSettings returns the cluster's record. It fails if the caller may not see the recipients.
func (d *daemon) backupSettings(ctx context.Context, local bool) (*api.Cluster, error) {
	found, err := listed(ctx, d, api.Kind_KIND_CLUSTER, local, (*api.Object).GetCluster)
	switch {
	case err != nil:
		return nil, err
	case len(found) == 0:
		return nil, (*api.Cluster)(nil).CheckBackupReady()
	case found[0].GetApplyVersion() < warden.BackupVersion:
		return nil, notUpgraded("backup")
	case found[0].GetIssuingGeneration() == 0:
		// An operator who is limited to zones gets a short record.
		return nil, warden.Errorf(warden.CodeDenied, "reading the backup recipients", "only auditors and admins may see them")
	}
	return found[0], nil
}

func recipientAddCommand(c *cli) *cobra.Command {
	request := &api.AddBackupRecipientRequest{}
	cmd := &cobra.Command{
		Use:   "add KEY|FILE|-",
		Short: "Encrypt later backups to an age or SSH public key, too",
		Long: `Encrypt later backups to an age or SSH public key, too, and print the ID of the key. Whoever has the private key and a backup has every secret and key that the managers store.

Either all recipients are post-quantum keys, like those of "wardenctl backup key", or none is. SSH keys are not post-quantum.`,
		Example: "  wardenctl backup recipient add --name alice ~/.ssh/id_ed25519.pub\n  age-keygen -y safe.key | wardenctl backup recipient add -",
		Args:    takes(1, 1),
		// The key is parsed here, so that a private key never leaves this machine.
		PreRunE: func(cmd *cobra.Command, args []string) error {
			text := args[0]
			if !backupkey.IsRecipient(text) && !backupkey.IsPrivate(text) {
				raw, err := c.readText(cmd.Context(), "public key", text, 4*warden.BackupRecipientBytes)
				if err != nil {
					return err
				}
				text = string(raw)
			}
			parsed, err := backupkey.ParseRecipient(text)
			request.Key = parsed.Key
			return warden.Wrap("reading the recipient", err)
		},
		RunE: c.with(func(ctx context.Context, d *daemon, _ []string) error {
			reply, err := d.control.AddBackupRecipient(ctx, request)
			if err != nil {
				return err
			}
			c.changed(reply)
			_, err = fmt.Fprintln(c.stdout, api.BackupKeyID(request.Key))
			return writeFailed(err)
		}),
	}
	cmd.Flags().StringVar(&request.Name, "name", "", "`NAME` of the key in the list of recipients")
	cmd.Flags().BoolVar(&request.Replace, "replace", false, "remove all other recipients")
	return cmd
}

func recipientListCommand(c *cli) *cobra.Command {
	var flags listFlags
	keys := []string{"id", "name"}
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the recipients of backups",
		Example: "  wardenctl backup recipient ls\n  wardenctl backup recipient ls --format '{{.Key}}'",
		Args:    takes(0, 0),
		RunE: c.with(func(ctx context.Context, d *daemon, _ []string) error {
			f, err := parseFilters(flags.filters, keys...)
			if err != nil {
				return err
			}
			cluster, err := d.backupSettings(ctx, flags.local)
			if err != nil {
				return err
			}
			var rows []row
			for _, r := range cluster.GetBackupRecipients() {
				if f.fits("id", prefix(r.GetId())) && f.fits("name", prefix(r.GetName())) {
					rows = append(rows, row{"ID": r.GetId(), "Name": r.GetName(), "Type": r.Type(), "Key": r.GetKey()})
				}
			}
			return flags.print(c, listing{fields: []string{"ID", "Name", "Type", "Key"}, shown: []string{"ID", "Name", "Type"}, rows: rowsOf(rows)})
		}),
	}
	flags.add(cmd, keys...)
	return cmd
}

func recipientRemoveCommand(c *cli) *cobra.Command {
	return &cobra.Command{
		Use:     "rm RECIPIENT...",
		Aliases: []string{"remove"},
		Short:   "Stop encrypting backups to a key",
		Long:    "Stop encrypting backups to the recipient with this ID or name. Its key still opens the earlier backups.",
		Example: "  wardenctl backup recipient rm alice",
		Args:    takes(1, -1),
		RunE: c.with(removal(c, func(d *daemon) func(context.Context, *api.ReferenceRequest, ...grpc.CallOption) (*api.ChangeReply, error) {
			return d.control.RemoveBackupRecipient
		})),
	}
}
