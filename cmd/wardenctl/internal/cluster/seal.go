package cluster

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"warden"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/keys/tpm"
	"warden/internal/textfile"
)

// SealCommand returns `wardenctl seal`.
func SealCommand(c *cli.Run) *cobra.Command {
	var files []string
	cmd := &cobra.Command{
		Use:   "seal --tpm FILE",
		Short: "Encrypt a join token or a zone key to the TPMs of hosts",
		Long: `Encrypt a join token or a zone key from standard input to the TPMs of hosts. The output has one line for each TPM, a box,
which only that TPM opens. The command needs no daemon and no TPM.

FILE has the output of "warden tpm-key" from one or more hosts, or the certificates of their endorsement keys in PEM format.
Take it from the hosts, never from a manager. The command verifies no certificate.

"warden setup", "warden run", "wardenctl swarm join" and "wardenctl swarm guard" take the output in place of the token or the key.
Others may read the file, but they must not be able to replace it: anybody can make a box, and the token pins the cluster's root.

For the secrets of services, also in guarded zones, see "wardenctl secret create".`,
		Example: `  wardenctl swarm join-token -q --uses 1 --zone prod worker | wardenctl seal --tpm w7.pem > w7.token
  wardenctl seal --tpm w7.pem --tpm w8.pem < pci.key > pci.boxes`,
		Args: opt.Takes(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(files) == 0 {
				return warden.Hint(opt.Usage(cmd, "name the keys of the hosts with --tpm FILE"),
					"`warden tpm-key` prints a host's key. For the secrets of services, see `wardenctl secret create --help`")
			}
			return seal(cmd.Context(), c, files)
		},
	}
	cmd.Flags().StringArrayVar(&files, "tpm", nil, "`FILE` with the endorsement keys of hosts; may be repeated")
	return cmd
}

// seal prints all boxes or none.
func seal(ctx context.Context, c *cli.Run, files []string) error {
	var keys []*tpm.Key
	fileOf := map[string]string{} // by the ID of a key
	for _, file := range files {
		const op = "reading the endorsement keys"
		text, err := ui.ReadFile(op, file, tpm.FileMax)
		if err != nil {
			return err
		}
		found, err := tpm.ParseKeys(text)
		if err != nil {
			return warden.Wrap(op+" from "+file, err)
		}
		for _, key := range found {
			if fileOf[key.ID()] == "" {
				keys, fileOf[key.ID()] = append(keys, key), file
			}
		}
	}
	data, err := readToSeal(ctx, c)
	defer clear(data)
	if err != nil {
		return err
	}
	var out []byte
	for _, key := range keys {
		box, err := key.Seal(data)
		if err != nil {
			return err
		}
		out = fmt.Appendf(out, "# %s\n%s\n", ui.Clean(fileOf[key.ID()]), box)
		if len(out) > tpm.FileMax {
			return warden.Hint(warden.Errorf(warden.CodeTooLarge, "sealing", "a host reads at most %d bytes of boxes", tpm.FileMax),
				"make several files, each for fewer hosts")
		}
	}
	return c.Printf("%s", out)
}

// readToSeal reads standard input. The caller clears the result, also after an error.
func readToSeal(ctx context.Context, c *cli.Run) (data []byte, err error) {
	const what = "join token or zone key"
	if terminal := c.Terminal(); terminal != nil {
		data, err = terminal.AskLines(ctx, what, tpm.DataMax)
	} else {
		data, err = c.ReadInput("reading the "+what, "-", tpm.DataMax)
	}
	text := ui.PlainText(data)
	defer clear(text)
	switch {
	case err != nil:
	case len(text) == 0:
		err = warden.Hint(warden.Errorf(warden.CodeUsage, "sealing", "the input is empty"),
			"give a "+what+" on standard input. In a pipe, check that the first command has succeeded")
	case tpm.Find(data) != nil:
		err = warden.Hint(warden.Errorf(warden.CodeInvalid, "sealing", "the input is sealed already"),
			"seal the "+what+" itself. To add a host, append its box to the file")
	}
	return data, err
}

// readBoxesOr reads a file, or standard input for "-". It returns a text with boxes as UTF-8. Any
// other input stays as it is, and may have limit bytes. The caller clears the result.
func readBoxesOr(c *cli.Run, op, path string, limit int) ([]byte, error) {
	data, err := c.ReadInput(op, path, tpm.FileMax)
	if path == "-" {
		path = "standard input"
	}
	tooLarge := warden.Errorf(warden.CodeTooLarge, op+" from "+path, "it has more than %d bytes", limit)
	switch {
	case warden.CodeOf(err) == warden.CodeTooLarge:
		return nil, warden.Hint(tooLarge, fmt.Sprintf("only a file of boxes may be larger, up to %d bytes", tpm.FileMax))
	case tpm.Find(data) != nil:
		defer clear(data)
		return textfile.Decode(data), nil
	case len(data) > limit:
		clear(data)
		return nil, tooLarge
	}
	return data, err
}
