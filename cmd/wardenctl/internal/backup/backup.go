// Package backup has the commands below "backup".
package backup

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/clients/backupcmd"
	"warden/internal/keys/keyio"
)

func Command(c *cli.Run) *cobra.Command {
	return opt.Group("backup", "Take and check encrypted backups of the cluster", "  wardenctl backup key\n  wardenctl backup create cluster.age",
		keyCommand(c), recipientCommand(c), createCommand(c), verifyCommand())
}

func verifyCommand() *cobra.Command {
	cmd := backupcmd.Verify("wardenctl")
	cmd.Args, cmd.ValidArgsFunction = opt.Takes(1, 1), opt.FileNames
	return cmd
}

func keyCommand(c *cli.Run) *cobra.Command {
	var split keyio.Flags
	var add, quiet bool
	request := &api.AddBackupRecipientRequest{}
	cmd := &cobra.Command{
		Use:   "key",
		Short: "Make a key for backups, and print it once",
		Long: `Make a post-quantum age key for backups, and print it once. The cluster gets only the public half, and encrypts every
later backup to it. Whoever has this key and a backup has every secret and key that the managers store.

If the cluster has a backup key already, choose --add or --rotate. Earlier backups still need the earlier key.

` + keyio.Help,
		Example: "  wardenctl backup key\n  wardenctl backup key --shares 5 --threshold 3\n" +
			"  (umask 077; set -C; wardenctl backup key --rotate --quiet > new.key)",
		Args: opt.Takes(0, 0),
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			if add && request.Replace {
				return opt.Usage(cmd, "use either --add or --rotate, not both")
			}
			if request.Name != "" {
				return warden.CheckName("recipient", request.Name)
			}
			return nil
		},
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			key, err := split.New(keyio.Backup)
			if err != nil {
				return err
			}
			defer key.Wipe()
			if request.Key, err = key.BackupRecipient(); err != nil {
				return err
			}
			now, err := backupSettings(ctx, d, false)
			if err != nil {
				return err
			}
			earlier := strings.Join(now.BackupKeyIDs(), ", ")
			if earlier != "" && !add && !request.Replace {
				return warden.Hint(warden.Errorf(warden.CodeExists, "making a backup key",
					"the cluster already has backup key %s, which cannot be shown again", earlier),
					"--add makes an additional key. --rotate replaces all keys, so the old keys cannot open later backups")
			}
			if err := now.CheckBackupMix(&api.BackupRecipient{Key: request.Key}); add && err != nil {
				return warden.Hint(err, "--rotate replaces all keys with the new one, so the old keys cannot open later backups")
			}
			// The key is printed first, so that no backup is ever encrypted to a key that nobody
			// has.
			if err := key.Write(c.Stdout, quiet); err != nil {
				return err
			}
			if _, err := d.Control.AddBackupRecipient(ctx, request); err != nil {
				c.Warn("the cluster has not confirmed backup key %s: discard the key unless `wardenctl backup recipient ls` lists it", key.ID)
				return err
			}
			if request.Replace && earlier != "" {
				c.Warn("earlier backups still need backup key %s", earlier)
			}
			return nil
		}),
	}
	f := cmd.Flags()
	split.Add(f)
	f.BoolVar(&add, "add", false, "keep the other recipients, so that each of the keys opens a backup")
	f.BoolVar(&request.Replace, "rotate", false, "replace all recipients with the new key")
	f.StringVar(&request.Name, "name", "", "`NAME` of the key in the list of recipients")
	f.BoolVarP(&quiet, "quiet", "q", false, "print only the key or its shares")
	return cmd
}
