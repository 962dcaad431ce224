package zones

import (
	"github.com/spf13/cobra"

	"warden/cmd/wardenctl/internal/settings"
)

const hardenedHelp = `

# Production
--hardened stands for --host-network forbid --lost-volume wait --secret-env forbid, which "wardenctl status --production" asks for.
If you also give one of these flags, it wins. --hardened keeps ordinary confinement, because most public images need it to start.`

// hardenedFlag adds --hardened, which sets its flags before the PreRunE that cmd already has.
func hardenedFlag(cmd *cobra.Command, on *bool) {
	cmd.Flags().BoolVar(on, "hardened", false,
		"use the settings for production: --host-network forbid --lost-volume wait --secret-env forbid")
	next := cmd.PreRunE
	cmd.PreRunE = func(_ *cobra.Command, args []string) error {
		for name, value := range settings.Hardened {
			if *on && !cmd.Flags().Changed(name) {
				if err := cmd.Flags().Set(name, value); err != nil {
					return err
				}
			}
		}
		if next != nil {
			return next(cmd, args)
		}
		return nil
	}
}
