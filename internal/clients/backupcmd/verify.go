package backupcmd

import (
	"crypto/sha256"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/internal/state/backupfile"
)

// Verify returns the command "backup verify" of the named program.
func Verify(program string) *cobra.Command {
	var flags Flags
	cmd := &cobra.Command{
		Use:   "verify FILE",
		Short: "Check that a backup is whole and that every secret in it opens",
		Long: `Check that a backup is whole and that every secret in it opens. The command needs no daemon and no network, and writes nothing.

` + KeyHelp + `

Anybody who knows the public half of the key can encrypt a file to it. With --root, the command proves that the author had the key of an
issuing CA under your root. Managers have such a key, and so does everybody who can open another backup of the cluster.`,
		Example: "  " + program + " backup verify cluster.age\n  " + program + " backup verify --identity backup.key --root root.pem cluster.age",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			f, done, err := flags.Open(cmd, args[0])
			if err != nil {
				return err
			}
			defer done()
			return writeVerified(cmd.OutOrStdout(), f, flags.Root)
		},
	}
	flags.Add(cmd)
	return cmd
}

// writeVerified describes a backup that has passed all checks. root is the value of --root.
func writeVerified(w io.Writer, f *backupfile.File, root string) error {
	var b strings.Builder
	line := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "%-15s %s\n", name+":", Printable(fmt.Sprintf(format, args...)))
	}
	v := f.State.View()
	c, tree := v.Cluster(), v.AuditTree()
	var managers []string
	for _, n := range v.Managers() {
		managers = append(managers, n.Hostname)
	}
	line("Cluster", "%s", c.Id)
	line("Root", "sha256:%x", sha256.Sum256(c.RootCert))
	line("Root key", "%s", rootKeyPlace(c))
	if newest := c.CompanyCa.Newest(); newest != nil {
		line("Company CA", "serial %s, valid until %s; its key is in the backup",
			newest.Serial, warden.FormatTime(time.Unix(0, newest.NotAfterNs)))
	}
	line("Made", "%s by %s (%s)", warden.FormatTime(time.Unix(0, f.Manifest.TimeNs)), v.Node(f.Manifest.NodeId).GetHostname(), f.Manifest.NodeId)
	line("Last change", "%s, index %d", warden.FormatTime(time.Unix(0, v.Time())), v.Index())
	line("Backup keys", "%s", strings.Join(c.BackupKeyIDs(), ", "))
	line("Managers", "%s", strings.Join(managers, ", "))
	line("Workers", "%d", len(v.Nodes())-len(managers))
	line("Services", "%d", len(v.Services()))
	line("Secrets", "%d", len(v.Secrets()))
	line("Configs", "%d", len(v.Configs()))
	if first := f.AuditStart.Size() + 1; first <= tree.Size() {
		line("Audit records", "%d to %d", first, tree.Size())
	} else {
		line("Audit records", "none of %d", tree.Size())
	}
	if f.AuditGap != "" {
		line("Audit gap", "%s", f.AuditGap)
	}
	b.WriteString("\nThe file is whole, and every secret in it opens.\n")
	if f.Manifest.Local {
		b.WriteString("The backup was made with --local, so it may lack changes that other managers had.\n")
	}
	if root == "" {
		b.WriteString("The origin of the file is not proven: give the cluster's root certificate with --root.\n")
	} else {
		fmt.Fprintf(&b, "The author of the file had an issuing key of this cluster under the root in %s.\n", root)
	}
	_, err := io.WriteString(w, b.String())
	return warden.Recode(warden.CodeInternal, "writing the output", err)
}

func rootKeyPlace(c *api.Cluster) string {
	switch {
	case len(c.SealedRootKey) > 0:
		return "in the backup"
	case len(c.SealedRootKms) > 0:
		return "in an HSM; the backup has only the key's URI"
	}
	return "not in the backup"
}

// Printable quotes a text that could control a terminal. Nodes choose their host names, and a
// backup can be forged.
func Printable(text string) string {
	if warden.Printable(text) {
		return text
	}
	return strconv.Quote(text)
}
