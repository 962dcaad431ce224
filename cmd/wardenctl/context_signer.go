package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"warden"
	"warden/guard/signer"
	"warden/remote"
)

func contextUpdateCommand(c *cli) *cobra.Command {
	return &cobra.Command{
		Use:   "update [flags] CONTEXT",
		Short: "Store the guard folder and the signing key in a context",
		Long: `Store the paths of --guard-dir and --sign-key in a context, so that all its commands know which zones are guarded. An empty value removes a
setting. A new login keeps the settings, and an exported context contains them. In CI, set WARDEN_GUARD_DIR and WARDEN_SIGN_KEY, which take precedence.

A wardenctl that does not know guarded zones refuses a context with a folder.`,
		Example:           "  wardenctl context update --guard-dir ./charters --sign-key ~/.ssh/warden prod\n  wardenctl context ls --format '{{.Name}} {{.GuardDir}} {{.SignKey}}'",
		Args:              takes(1, 1),
		ValidArgsFunction: contextNames(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var dir, key *string
			if cmd.Flags().Changed("guard-dir") {
				dir = new(absolutePath(c.signing.dir))
				if _, err := signer.Open(*dir); *dir != "" && err != nil {
					return err
				}
			}
			if cmd.Flags().Changed("sign-key") {
				if err := checkKeyPath(c.signing.keyPath); err != nil {
					return err
				}
				key = new(absolutePath(c.signing.keyPath))
				if _, err := os.Stat(*key); *key != "" && err != nil {
					return warden.Recode(warden.CodeNotFound, "reading --sign-key", err)
				}
			}
			if dir == nil && key == nil {
				return usage(cmd, "nothing to change: give --guard-dir or --sign-key")
			}
			if err := remote.UserFolder().SetSigner(cmd.Context(), args[0], dir, key); err != nil {
				return err
			}
			fmt.Fprintln(c.stdout, args[0])
			return nil
		},
	}
}

// absolutePath keeps the empty path, which stands for no setting.
func absolutePath(path string) string {
	if abs, err := filepath.Abs(path); err == nil && path != "" {
		return abs
	}
	return path
}

// rememberSigner stores this run's folder and key in the context. It replaces no setting, because
// wardenctl would then take the zones of the earlier folder for unguarded.
func (c *cli) rememberSigner(ctx context.Context, d *daemon) {
	dir, key, _ := c.signerPaths() // The command has already used both paths.
	dir, key = absolutePath(dir), absolutePath(key)
	if d.remote == nil || remote.IsPath(d.context) {
		if c.signing.dir != "" {
			c.warn("no context stores the folder: set WARDEN_GUARD_DIR=%s, because a command without the folder sends secrets to the managers in clear", dir)
		}
		return
	}
	stored := d.remote.Context()
	if info, err := os.Stat(key); stored.SignKey != "" || err != nil || !info.Mode().IsRegular() {
		key = stored.SignKey
	}
	switch {
	case stored.GuardDir == dir && stored.SignKey == key:
	case stored.GuardDir != dir && stored.GuardDir != "":
		c.warn("context %s keeps its guard folder %s: keep all zones in one folder, and name it with `wardenctl context update`", d.context, stored.GuardDir)
	default:
		if err := remote.UserFolder().SetSigner(ctx, d.context, &dir, &key); err != nil {
			c.warn("%v; store the folder with `wardenctl context update`", err)
			return
		}
		fmt.Fprintf(c.stderr, "Context %s now uses the guard folder %s.\n", d.context, clean(dir))
	}
}
