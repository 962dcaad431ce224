package main

import (
	"cmp"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"warden/cmd/warden/internal/convert"
	"warden/internal/keys/tpm"
)

func tpmKeyCommand() *cobra.Command {
	var device string
	cmd := &cobra.Command{
		Use:   "tpm-key",
		Short: "Print the public key of this host's TPM",
		Long: `Print the public half of the endorsement key of this host's TPM, in PEM format. With it, "wardenctl seal" encrypts a join token
or a zone key so that only this host can open it. The key is no secret. The command needs no daemon, and stores nothing in the TPM.

Without --tpm2-device, the command takes WARDEN_TPM2_DEVICE from its environment, or else from /etc/warden/environment.`,
		Example: "  warden tpm-key > w7.pem",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			device = cmp.Or(device, os.Getenv(tpm.DeviceVariable), convert.ReadSettings()[tpm.DeviceVariable])
			key, err := tpm.New(cmd.Context(), device).Key()
			if err != nil {
				return err
			}
			host, _ := os.Hostname()
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "# %s %s\n%s", plain(host), key.ID(), key.PEM())
			return err
		},
	}
	cmd.Flags().StringVar(&device, "tpm2-device", "", "device of the TPM, or socket of an emulator (default: "+tpm.DefaultDevice+")")
	return cmd
}
