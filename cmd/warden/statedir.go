package main

import (
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"warden"
)

// stateDirFlag adds the daemon's flag --state-dir, with its variable WARDEN_STATE_DIR, to another
// command. The function read returns the directory as an absolute path.
func stateDirFlag(cmd *cobra.Command, usage string) (read func() (string, error)) {
	var dir string
	cmd.Flags().StringVar(&dir, "state-dir", warden.DefaultStateDir, usage)
	return func() (string, error) {
		if v, ok := os.LookupEnv("WARDEN_STATE_DIR"); ok && !cmd.Flags().Changed("state-dir") {
			dir = v
		}
		abs, err := filepath.Abs(dir)
		return abs, warden.Recode(warden.CodeUsage, "reading --state-dir", err)
	}
}
