package main

import (
	"github.com/spf13/cobra"

	"warden/internal/clients/backupcmd"
)

func backupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "backup",
		Short:   "Check backup files",
		Long:    `Check backup files. "wardenctl backup create" and "warden run --backup-dir" write them.`,
		Example: "  warden backup verify cluster.age",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(backupcmd.Verify("warden"))
	return cmd
}
