package main

import "github.com/spf13/cobra"

func auditCommand(c *cli) *cobra.Command {
	return group("audit", "Read, export and verify the audit log",
		"  wardenctl audit ls --since 1d\n  wardenctl audit verify",
		auditLsCommand(c), auditExportCommand(c), auditVerifyCommand(c), auditKeyCommand(c))
}
