package main

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden"
	"warden/audit"
	"warden/backup"
	"warden/daemon"
	"warden/internal/clients/backupcmd"
	"warden/internal/keys/keyio"
	"warden/internal/textfile"
	"warden/restore"
)

// restoreOptions holds the flags of `warden restore`.
type restoreOptions struct {
	host             daemon.Restoration
	backup           backupcmd.Flags
	shares           keyio.Flags
	export, auditKey string
}

func restoreCommand() *cobra.Command {
	var o restoreOptions
	var stateDir func() (string, error)
	// These flags take their defaults from the daemon's environment variables.
	daemonFlags := pflag.NewFlagSet("", pflag.ContinueOnError)
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Make this host the only manager of the cluster in a backup",
		Long: `Make this host the only manager of the cluster in a backup, after all managers are lost. If a manager has survived, use "warden recover".

Stop the daemon first. The host must belong to no cluster, and may have another address than the old managers. The cluster starts held: tasks keep
running, and nodes get nothing before "wardenctl node approve" and "wardenctl swarm resume". All join tokens and operators' keys become invalid.

With --audit, the command repeats the removals since the backup, learns the nodes' new keys, and lists the other changes that are lost.

` + backupcmd.KeyHelp + `

With autolock, the command prints a new unlock key, which is split like the old one unless you say otherwise.
# Splitting keys
` + keyio.Help,
		Example: "  warden restore cluster.age --root root.pem --audit audit.jsonl --dry-run\n  warden restore cluster.age --root root.pem --audit audit.jsonl",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if err := fromEnvironment(daemonFlags); err != nil {
				return err
			}
			if o.host.StateDir, err = stateDir(); err != nil {
				return err
			}
			if err := checkOwner(o.host.StateDir); err != nil && !o.host.DryRun {
				return err
			}
			return o.run(cmd, args[0])
		},
	}
	stateDir = stateDirFlag(cmd, "state directory of the new manager")
	daemonFlags.StringVar(&o.host.Listen, "listen", "0.0.0.0:2377", "the daemon's --listen")
	daemonFlags.StringVar(&o.host.Advertise, "advertise", "", "address at which nodes reach this manager: an interface, an IP address or a host name, with or without :port (default: detected)")
	f := cmd.Flags()
	f.AddFlagSet(daemonFlags)
	f.StringVar(&o.host.As, "as", "", "host name or ID of the `MANAGER` whose node ID this host takes (default: the one with this host's address or name, or else the first)")
	f.StringVar(&o.export, "audit", "", "`FILE` with an export of the audit log that is newer than the backup")
	f.StringVar(&o.auditKey, "audit-key", "", "`KEY` that has signed the export, or a file with that key (default: the key in the backup)")
	f.BoolVar(&o.host.DryRun, "dry-run", false, "check the files and show what the command would do, but write nothing")
	o.backup.Add(cmd)
	o.shares.Add(f)
	return cmd
}

// run checks all that it can before it asks for the backup key, so that nobody types shares in
// vain.
func (o *restoreOptions) run(cmd *cobra.Command, path string) error {
	if _, _, err := net.SplitHostPort(o.host.Listen); err != nil {
		return warden.Recode(warden.CodeUsage, "reading --listen", err)
	}
	if err := o.shares.Check(); err != nil {
		return err
	}
	keys, err := o.auditKeys(cmd)
	if err != nil {
		return warden.Wrap("reading --audit-key", err)
	}
	var export io.ReadCloser
	if cmd.Flags().Changed("audit") {
		if export, err = backupcmd.OpenInput(o.export); err != nil {
			return warden.Wrap("reading --audit", err)
		}
		defer export.Close()
	}
	o.host.Logger = slog.New(slog.DiscardHandler)
	if err := o.host.Check(cmd.Context()); err != nil {
		return warden.Hint(err, strings.ReplaceAll(warden.HintOf(err), "--advertise-addr", "--advertise"))
	}
	file, done, err := o.backup.Open(cmd, path)
	if err != nil {
		return err
	}
	defer done()
	if export != nil {
		if o.host.Later, err = restore.ReadLater(export, file.State.View(), keys); err != nil {
			return warden.Wrap("reading "+o.export, err)
		}
	}
	key, err := o.newUnlockKey(cmd, file)
	if err != nil {
		return err
	}
	out := cmd.OutOrStdout()
	if key != nil {
		defer key.Wipe()
	}
	report, err := o.host.Restore(cmd.Context(), file, func(report restore.Report) error {
		if err := o.writeReport(out, file, report); err != nil || key == nil || o.host.DryRun {
			return err
		}
		return key.Write(out, false)
	})
	if err != nil {
		return err
	}
	return o.writeNextSteps(out, report)
}

// auditKeys returns the keys of --audit-key.
func (o *restoreOptions) auditKeys(cmd *cobra.Command) (keys []audit.Key, _ error) {
	switch key, err := audit.ParseKey(strings.TrimSpace(o.auditKey)); {
	case !cmd.Flags().Changed("audit-key"):
		return nil, nil
	case !cmd.Flags().Changed("audit"):
		return nil, warden.Errorf(warden.CodeUsage, "", "the flag needs --audit")
	case err == nil:
		return []audit.Key{key}, nil
	}
	text, err := textfile.Read(cmd.Context(), o.auditKey, 4*audit.KeysMax*audit.KeyTextMax)
	if err != nil {
		return nil, warden.Hint(err, "pass what `wardenctl audit key` prints, or the path of a file with that text")
	}
	for word := range strings.FieldsSeq(string(text)) {
		key, err := audit.ParseKey(word)
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil, warden.Errorf(warden.CodeUsage, "", "the file is empty")
	}
	return keys, nil
}

// newUnlockKey makes the key of the new manager and puts its public parts into o.host. It returns
// nil if the cluster has no autolock and no flag asks for shares.
func (o *restoreOptions) newUnlockKey(cmd *cobra.Command, file *backup.File) (*keyio.NewKey, error) {
	v := file.State.View()
	if !restore.NeedsUnlockKey(v, o.host.Later) && !o.shares.Given() {
		return nil, nil
	}
	if shares, threshold := restore.Split(v, o.host.Later); shares > 0 && !o.shares.Given() {
		for name, value := range map[string]int{"shares": shares, "threshold": threshold} {
			if err := cmd.Flags().Set(name, strconv.Itoa(value)); err != nil {
				return nil, fmt.Errorf("splitting the unlock key: %w", err)
			}
		}
	}
	key, err := o.shares.New(keyio.Unlock)
	if err != nil {
		return nil, err
	}
	to, err := key.UnlockRecipient()
	if err != nil {
		key.Wipe()
		return nil, err
	}
	o.host.Lock = restore.Lock{Recipient: &to, Shares: key.Record}
	return key, nil
}
