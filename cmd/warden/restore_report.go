package main

import (
	"fmt"
	"io"
	"strings"
	"time"

	"warden"
	"warden/backup"
	"warden/internal/clients/backupcmd"
	"warden/restore"
)

// writeReport says what a restore is about to do.
func (o *restoreOptions) writeReport(w io.Writer, file *backup.File, r restore.Report) error {
	var b strings.Builder
	made := time.Unix(0, file.Manifest.TimeNs)
	fmt.Fprintf(&b, "The backup of cluster %s was made at %s, %s ago.\n", file.Manifest.ClusterId, warden.FormatTime(made), max(0, time.Since(made)).Round(time.Second))
	if later := o.host.Later; o.export != "" {
		fmt.Fprintf(&b, "The export of the audit log ends at %s. This report cannot list changes after that time.\n", warden.FormatTime(later.Signed))
	} else {
		r.Warnings = append(r.Warnings, "without --audit, this report cannot list the changes since the backup. Removed nodes are members again, and rotated secrets have their old values")
	}
	if o.backup.Root == "" {
		r.Warnings = append(r.Warnings, "without --root, nothing proves that your cluster made this file")
	}
	fmt.Fprintf(&b, "This host takes the place of manager %s (%s), at %s.\n", backupcmd.Printable(r.Self.Hostname), r.Self.Id, r.Self.Address)
	if split := o.host.Lock.Shares; split != nil {
		fmt.Fprintf(&b, "The manager gets a new unlock key in %d shares, of which any %d make the key.\n", len(split.Digests), split.Threshold)
	} else if o.host.Lock.Recipient != nil {
		b.WriteString("The manager gets a new unlock key, which is not split into shares.\n")
	}
	section(&b, "Repeated from the audit log:", r.Repeated)
	section(&b, "Lost since the backup:", r.Lost)
	section(&b, "Left behind. Keep these hosts off, or run `wardenctl swarm leave --force` on them, "+
		"which deletes their state:", nodeLines(r.LeftBehind))
	section(&b, "Warnings:", r.Warnings)
	return flush(w, &b)
}

// writeNextSteps says what the operator must do after the restore.
func (o *restoreOptions) writeNextSteps(w io.Writer, r restore.Report) error {
	var b strings.Builder
	if o.host.DryRun {
		b.WriteString("\nNothing was written.\n")
		return flush(w, &b)
	}
	steps := []string{"start the daemon on this host"}
	if o.host.Lock.Recipient != nil {
		steps = append(steps, "unlock it with the new key: wardenctl swarm unlock")
	}
	// The file comes before the invitations, because the backup may have wider grants.
	const apply = "wardenctl swarm apply --prune cluster.yml"
	steps = append(steps, "if you keep the cluster's file, apply its newest version, and check each line that widens access: "+apply)
	// Signers and deployers must be able to log in while the cluster is still held.
	if r.Operators > 0 {
		steps = append(steps, "check the grants of each operator, and invite the operator again: wardenctl operator invite NAME")
	}
	if r.Waiting > 0 {
		if r.Moved {
			steps = append(steps, "run this once on each node that has no --discovery; a node that answers [wrong-key] goes on trying by itself: "+
				"wardenctl swarm reconnect "+r.Self.Address)
		}
		steps = append(steps, "wait until the old managers have been gone for "+warden.FormatSpan(warden.PinStale)+
			": only then do nodes accept the new manager's key")
		steps = append(steps, "check the nodes: wardenctl node ls")
		if o.export == "" {
			steps = append(steps, "remove for good each node that was removed after the backup, "+
				"or the next step lets it back in: wardenctl node rm --force NAME")
		}
		steps = append(steps, "approve the nodes: wardenctl node approve --all")
	}
	for _, z := range r.Guarded {
		steps = append(steps, "on a signer's machine, with the newest guard folder, bring back the signed changes: "+z.Push())
	}
	if len(r.Guarded) > 0 {
		steps = append(steps, "if the plan of the cluster's file has left differences in guarded zones, apply the file again: "+apply)
	}
	steps = append(steps, "repeat the lost changes, and see what the resume will do: wardenctl swarm resume --dry-run",
		"end the hold: wardenctl swarm resume")
	for _, z := range r.Guarded {
		steps = append(steps, "on a signer's machine, check the nodes once their tasks run: wardenctl zone verify "+z.Name)
	}
	section(&b, "The cluster is restored and held. Next:", steps)
	return flush(w, &b)
}

// section writes a title with indented lines, or nothing if there are no lines.
func section(b *strings.Builder, title string, lines []string) {
	if len(lines) > 0 {
		fmt.Fprintf(b, "\n%s\n", title)
	}
	for _, line := range lines {
		fmt.Fprintf(b, "  %s\n", backupcmd.Printable(line))
	}
}
