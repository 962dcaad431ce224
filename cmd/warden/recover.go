package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/daemon"
	"warden/internal/keys/keyio"
	"warden/internal/sensitive"
)

func recoverCommand() *cobra.Command {
	var stateDir func() (string, error)
	var keyFile, lostVolume string
	var dryRun bool
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Continue the cluster with this manager alone, after the majority of the managers is lost",
		Long: `Continue the cluster with this manager alone, after the majority of the managers is lost.

Stop the daemon first. Then run this command on one surviving manager, as the user that runs the daemon. If several managers survive, use the
one with the newest state: --dry-run shows the last index and changes nothing. The cluster keeps its identity, secrets, services and nodes.
Changes that this manager had not received are lost. Workers reconnect by themselves.

The other managers are removed. Keep them off until every node has reconnected: a node that has not reconnected can still follow them.

The command names the services that have volumes on the other managers. Their tasks start with empty volumes, unless their zone is set to
wait for lost volumes. --lost-volume wait changes the zones to that setting. If you have recovered without the flag, you can repeat the command
with it before you start the daemon.

# A locked manager
A locked manager needs the unlock key, or enough of its shares. On a terminal, the command asks for the key or for one share after the other, and
does not show them. Otherwise it reads the key or all shares from standard input or from --key-file.`,
		Example: "  systemctl stop warden\n  warden recover --dry-run\n  warden recover\n  systemctl start warden",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			// cobra.NoArgs would repeat the argument, which may be a key or a share.
			return warden.Hint(warden.Errorf(warden.CodeUsage, "", "`warden recover` takes no arguments"), "give the key or its shares on standard input or with --key-file")
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if lostVolume != "" && lostVolume != "wait" {
				return warden.Hint(warden.Errorf(warden.CodeUsage, "", "the only value of --lost-volume is \"wait\""),
					"without the flag, each zone keeps its setting")
			}
			dir, err := stateDir()
			if err != nil {
				return err
			}
			if err := checkOwner(dir); err != nil {
				return err
			}
			done, err := daemon.Recover(cmd.Context(), daemon.Recovery{
				StateDir: dir, DryRun: dryRun, WaitForLostVolumes: lostVolume == "wait", Logger: slog.New(slog.DiscardHandler),
				UnlockKey: func(ctx context.Context, keyID string) (sensitive.Bytes, error) {
					fmt.Fprintf(cmd.ErrOrStderr(), "This manager is locked and needs the unlock key whose ID is %s.\n", keyID)
					key, err := keyio.Input{Files: []string{keyFile}, Stdin: cmd.InOrStdin(), Stderr: cmd.ErrOrStderr()}.Key(ctx, keyio.Unlock, keyID)
					if code := warden.CodeOf(err); code == warden.CodeUsage || code == warden.CodeNotFound {
						// Scripts rely on this code for an empty or missing file.
						err = warden.Recode(warden.CodeInvalid, "", err)
					}
					return key, err
				},
			})
			if err != nil {
				return err
			}
			return writeRecovered(cmd.OutOrStdout(), done, dryRun, time.Now())
		},
	}
	stateDir = stateDirFlag(cmd, "state directory of the stopped manager")
	f := cmd.Flags()
	f.BoolVar(&dryRun, "dry-run", false, "show the state of this manager and what the command would do, but change nothing")
	f.StringVar(&lostVolume, "lost-volume", "", "with `wait`, tasks that lose a volume wait instead of starting empty")
	f.StringVar(&keyFile, "key-file", "-", "file with the unlock key or its shares; - is standard input")
	return cmd
}

// writeRecovered writes to w what the recovery found and did, and what the operator must do next.
// It has no other side effects.
func writeRecovered(w io.Writer, r daemon.Recovered, dryRun bool, now time.Time) error {
	var b strings.Builder
	fmt.Fprintf(&b, "This manager's state ends with index %d. Its last change was made at %s, %s ago.\n", r.Index, warden.FormatTime(r.Time), max(0, now.Sub(r.Time)).Round(time.Second))
	if dryRun {
		b.WriteString("Later changes by other managers are missing and would be lost.\n")
		section(&b, "Managers that would be removed:", nodeLines(r.Gone))
		writeLosses(&b, r, "Zones that would be set to wait for lost volumes:")
		if len(r.Gone) > 0 {
			b.WriteString("\nAll join tokens would be revoked, and each folder for Docker's clients would need a new export.\n")
		}
		b.WriteString("\nNothing was changed.\n")
		return flush(w, &b)
	}
	const zonesWait = "These zones now wait for lost volumes (`wardenctl zone update --lost-volume empty ZONE` " +
		"lets tasks start without their data):"
	if len(r.Gone) == 0 { // the recovery is repeated
		writeLosses(&b, r, zonesWait)
		b.WriteString("\nNext:\n  start the daemon of this manager\n")
		return flush(w, &b)
	}
	b.WriteString("Later changes by other managers are lost. A node that has joined or renewed its certificate since then may have to join again.\n")
	section(&b, "Removed these managers. Keep them off until every node has reconnected:", nodeLines(r.Gone))
	section(&b, "Nodes that have not reconnected yet (`wardenctl status` shows which are left):", nodeLines(r.Nodes))
	writeLosses(&b, r, zonesWait)
	b.WriteString(`
Next:
  start the daemon of this manager
  add managers: wardenctl swarm join-token manager (all earlier join tokens are revoked)
  before you use a removed manager again: wardenctl swarm leave --force on it, which deletes its state; then join
  if Docker's clients use --docker-listen, export their folders again: wardenctl context export --docker
`)
	return flush(w, &b)
}

// writeLosses names the services that lose volumes, and says how to keep them from starting empty.
func writeLosses(b *strings.Builder, r daemon.Recovered, zonesTitle string) {
	section(b, "Services with data on the lost managers:", r.Losses)
	section(b, zonesTitle, r.Waiting)
	if r.StartsEmpty {
		b.WriteString("To make these services wait for their data instead, run this before you start the daemon:\n")
		b.WriteString("  warden recover --lost-volume wait\n")
	}
}

// nodeLines returns the host name, the ID and the address of each node.
func nodeLines(nodes []*api.Node) (lines []string) {
	for _, n := range nodes {
		lines = append(lines, strings.TrimSpace(n.GetHostname()+"  "+n.GetId()+"  "+n.GetAddress()))
	}
	return lines
}

func flush(w io.Writer, b *strings.Builder) error {
	_, err := io.WriteString(w, b.String())
	return err
}
