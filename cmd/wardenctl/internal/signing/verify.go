package signing

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/guard/signer"
	"warden/internal/namelist"
)

const hostsFileMax = 8 << 20

func VerifyCommand(c *cli.Run) *cobra.Command {
	var (
		format, file string
		named        []string
	)
	cmd := &cobra.Command{
		Use:   "verify [flags] ZONE",
		Short: "Check what the nodes of a guarded zone run",
		Long: `Ask each node of a guarded zone for a fresh, signed statement, and compare it with the guard folder. The exit code
is 0 only if all nodes have the folder's newest entry, their networks follow that entry, and all tasks match the newest orders.
Each secret and config must have its newest version, unless the order names another. Managers can hide a node, so name the hosts
that you expect.

The command does not check settings that change without replacing a task, such as published ports. Managers can take those
settings from an older order until "wardenctl zone tidy" removes that order.

The states:
  current        the node has the folder's newest entry
  behind         the node lacks entries, which managers may be holding back
  ahead          the node has more entries than the folder
  other branch   the node has an entry that conflicts with the folder
  unsigned       the answer is not fresh, or is not signed with the current zone key
  no answer      the managers name the host, but bring no statement
  missing        only your list names the host`,
		Example: `  wardenctl zone verify pci
  wardenctl zone verify --hosts pay-1,pay-2 pci
  wardenctl zone verify --hosts-file hosts.txt --format json pci`,
		Args:              opt.Takes(1, 1),
		ValidArgsFunction: c.CharterNames,
	}
	cmd.RunE = c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
		hosts := signer.ParseHosts([]byte(strings.Join(named, "\n")))
		if file != "" {
			data, err := ui.ReadFile("reading --hosts-file", file, hostsFileMax)
			if err != nil {
				return err
			}
			hosts = append(hosts, signer.ParseHosts(data)...)
		}
		if len(hosts) == 0 && (cmd.Flags().Changed("hosts") || cmd.Flags().Changed("hosts-file")) {
			return opt.Usage(cmd, "the list of hosts is empty")
		}
		z, err := c.CharterOf(args[0])
		if err != nil {
			return err
		}
		verdicts, err := z.Verify(ctx, d.Control, hosts)
		if err != nil {
			return err
		}
		if err := verdictListing(verdicts).Write(c.Stdout, format); err != nil {
			return err
		}
		warnOfCharter(c, z, z.Charter())
		warnOfUnusedKey(c, z.Charter(), verdicts)
		if older := len(z.Charter().AllOrders()) - len(z.Charter().Services()); older > 0 {
			c.Note("the charter lists %s; managers can keep an older order's ports open until `wardenctl zone tidy %s` removes the order",
				namelist.Plural(older, "older order", "older orders"), z.Name())
		}
		if err := allowForHold(ctx, c, d, z.Name(), verdicts, checkVerdicts(z.Name(), verdicts)); err != nil {
			return err
		}
		if len(hosts) == 0 {
			c.Note("managers can hide a node; compare the hosts with your own list, or use --hosts")
		}
		return nil
	})
	cmd.Flags().StringArrayVar(&named, "hosts", nil, "expect exactly the hosts with these `NAMES`, separated by commas")
	cmd.Flags().StringVar(&file, "hosts-file", "", "expect exactly the hosts in `FILE`, one name a line")
	cmd.Flags().StringVar(&format, "format", "", "format the output with a Go `TEMPLATE`, such as \"{{.Host}} {{.Pin}}\", or as \"json\"")
	return cmd
}

// verdictListing returns the table of "zone verify". Pure.
func verdictListing(verdicts []*signer.Verdict) ui.Listing {
	shown := []string{"Host", "Entry", "State", "Running", "Problems"}
	var rows []ui.Row
	for _, v := range verdicts {
		report, entry := v.Statement.GetReport(), ""
		if v.Statement != nil {
			entry = fmt.Sprint(report.GetLength())
		}
		rows = append(rows, ui.Row{"Host": v.Host, "Entry": entry, "State": string(v.State), "Running": strings.Join(v.Running, ", "),
			"Problems": strings.Join(v.Problems, "; "),
			"Pin":      hex.EncodeToString(report.GetPin()), "Refusal": report.GetRefusal(), "Signed": v.Statement != nil, "OK": v.Well()})
	}
	return ui.Listing{Fields: append(shown, "Pin", "Refusal", "Signed", "OK"), Shown: shown, Rows: ui.RowsOf(rows)}
}

// otherChainHint doubts the folder first. The pin of an outdated folder would hand a node back to
// the keys that the owners have replaced.
const otherChainHint = "your folder may be outdated, so update it from version control or with `wardenctl zone pull ZONE`; " +
	"if a node still differs, ask the owners for the newest pin before you run `wardenctl swarm guard PIN` there"

// outdatedHint names the rollback first, because no push makes a rolled-back service pass the
// check.
const outdatedHint = "read the column PROBLEMS; if a release was rolled back, sign the order that RUNNING shows as SERVICE@HASH with " +
	"`wardenctl service rollback --order HASH SERVICE`; if a change was interrupted, run `wardenctl zone push ZONE`"

// verifyHints says what to do about a host that is not well. ZONE stands for the zone's name.
var verifyHints = map[signer.State]string{
	signer.Current:     outdatedHint,
	signer.Behind:      "run `wardenctl zone push ZONE`, and distrust the managers if a node stays behind",
	signer.Ahead:       otherChainHint,
	signer.OtherBranch: otherChainHint,
	signer.Unsigned:    "on a node that lacks the current zone key, run `wardenctl swarm guard --key FILE`",
	signer.NoAnswer:    "check a silent host yourself, because it may still run outdated tasks",
	signer.Missing:     "check a silent host yourself, because it may still run outdated tasks",
}

// checkVerdicts returns an error unless there is a node, and all is well. Pure.
func checkVerdicts(zone string, verdicts []*signer.Verdict) error {
	op := "verifying zone " + zone
	if len(verdicts) == 0 {
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "no node has answered"),
			"hosts join the zone with `wardenctl swarm join --guard PIN --guard-key FILE`")
	}
	var hints []string
	for _, v := range verdicts {
		if !v.Well() {
			hints = append(hints, strings.ReplaceAll(verifyHints[v.State], "ZONE", zone))
		}
	}
	if len(hints) == 0 {
		return nil
	}
	slices.Sort(hints)
	return warden.Hint(warden.Errorf(warden.CodeConflict, op, "%d of %s failed the check", len(hints),
		namelist.Plural(len(verdicts), "host", "hosts")), strings.Join(slices.Compact(hints), "; "))
}

// allowForHold returns the result of "zone verify" with the advice for a held cluster, whose honest
// managers send nothing to nodes. A failed check stays failed, because a hostile manager can claim
// a hold.
func allowForHold(ctx context.Context, c *cli.Run, d *cli.Daemon, zone string, verdicts []*signer.Verdict, result error) error {
	if cluster, err := d.ClusterBasics(ctx); err != nil || !cluster.GetRestore().GetHeld() {
		return result
	}
	c.Note("the managers say that the cluster is held after a restore, so nodes get no entries and no task changes")
	if len(verdicts) == 0 {
		return result
	}
	hints := []string{"approve the nodes, run `wardenctl zone push ZONE`, and verify again after `wardenctl swarm resume`"}
	for _, v := range verdicts {
		if v.State == signer.Ahead || v.State == signer.OtherBranch || v.State == signer.Unsigned {
			hints = append(hints, verifyHints[v.State])
		}
	}
	slices.Sort(hints)
	return warden.Hint(result, strings.ReplaceAll(strings.Join(slices.Compact(hints), "; "), "ZONE", zone))
}
