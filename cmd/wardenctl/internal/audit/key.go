package audit

import (
	"context"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/audit"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
)

func keyCommand(c *cli.Run) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use:   "key",
		Short: "Print the public key that verifies exports of the audit log",
		Long: `Print the public key that verifies exports of the audit log. Send it to auditors separately from the export.

The key is replaced when a manager is removed and when the cluster is recovered. The former manager still knows the replaced key,
so use a replaced key only for an export that this manager could not write to.`,
		Example: "  wardenctl audit key > audit.key\n  wardenctl audit key --all",
		Args:    opt.Takes(0, 0),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			cluster, err := d.Cluster(ctx)
			if err != nil {
				return err
			}
			keys := cluster.GetAuditKeys()
			if len(keys) == 0 {
				// An operator who is limited to zones gets the record without them.
				return warden.Hint(warden.Errorf(warden.CodeDenied, "reading the audit key", "the grant auditor is missing"),
					"ask an auditor or an admin to send you the key")
			}
			if !all {
				keys = keys[len(keys)-1:]
			}
			for _, k := range keys {
				c.Println(ui.Clean(k.GetVerifier()))
			}
			return nil
		}),
	}
	cmd.Flags().BoolVarP(&all, "all", "a", false, "also print the replaced keys, oldest first")
	return cmd
}

// readAuditKeys returns the keys in the values of --key, in their order. A value is the text of
// keys, or the path of a file with that text. Errors: CodeUsage, and those of ui.ReadFile.
func readAuditKeys(values []string) (keys []audit.Key, _ error) {
	const op, hint = "reading --key", "pass what `wardenctl audit key` prints, or the path of a file with that text"
	for _, text := range values {
		if _, err := os.Stat(text); err == nil || !strings.Contains(text, "+") {
			raw, err := ui.ReadFile(op, text, ui.TextSlack*audit.KeysMax*audit.KeyTextMax)
			if err != nil {
				return nil, warden.Hint(err, hint)
			}
			text = string(ui.DecodeText(raw))
		}
		words := strings.FieldsFunc(text, ui.Invisible)
		if len(words) == 0 {
			return nil, warden.Hint(warden.Errorf(warden.CodeUsage, op, "the file is empty"), hint)
		}
		for _, word := range words {
			key, err := audit.ParseKey(word)
			if err != nil {
				return nil, warden.Hint(warden.Recode(warden.CodeUsage, op, err), hint)
			}
			keys = append(keys, key)
		}
	}
	return keys, nil
}
