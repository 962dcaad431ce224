package main

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/guard/signer"
)

const hostsFileMax = 8 << 20

func zoneVerifyCommand(c *cli) *cobra.Command {
	var (
		format, file string
		named        []string
	)
	cmd := &cobra.Command{
		Use:   "verify [flags] ZONE",
		Short: "Check what the nodes of a guarded zone run",
		Long: `Ask each node of a guarded zone for a fresh, signed statement, and compare it with the guard folder. The exit code is 0 only if all nodes have the
folder's newest entry, their networks follow that entry, and all tasks match the newest orders. Each secret and config must have its newest version,
unless the order names another. Managers can hide a node, so name the hosts that you expect.

The command does not check settings that change without replacing a task, such as published ports. Managers can take those settings from an older
order until "wardenctl zone tidy" removes that order.

The states:
  current        the node has the folder's newest entry
  behind         the node lacks entries, which managers may be holding back
  ahead          the node has more entries than the folder
  other branch   the node has an entry that conflicts with the folder
  unsigned       the answer is not fresh, or is not signed with the current zone key
  no answer      the managers name the host, but bring no statement
  missing        only your list names the host`,
		Example:           "  wardenctl zone verify pci\n  wardenctl zone verify --hosts pay-1,pay-2 pci\n  wardenctl zone verify --hosts-file hosts.txt --format json pci",
		Args:              takes(1, 1),
		ValidArgsFunction: c.charterNames,
	}
	cmd.RunE = c.with(func(ctx context.Context, d *daemon, args []string) error {
		hosts := signer.ParseHosts([]byte(strings.Join(named, "\n")))
		if file != "" {
			data, err := readFile("reading --hosts-file", file, hostsFileMax)
			if err != nil {
				return err
			}
			hosts = append(hosts, signer.ParseHosts(data)...)
		}
		if len(hosts) == 0 && (cmd.Flags().Changed("hosts") || cmd.Flags().Changed("hosts-file")) {
			return usage(cmd, "the list of hosts is empty")
		}
		z, err := c.charterOf(args[0])
		if err != nil {
			return err
		}
		verdicts, err := z.Verify(ctx, d.control, hosts)
		if err != nil {
			return err
		}
		if err := verdictListing(verdicts).write(c.stdout, format); err != nil {
			return err
		}
		c.warnOfCharter(z, z.Charter())
		c.warnOfUnusedKey(z.Charter(), verdicts)
		if older := len(z.Charter().AllOrders()) - len(z.Charter().Services()); older > 0 {
			fmt.Fprintf(c.stderr, "wardenctl: note: the charter lists %s; managers can keep an older order's ports open until `wardenctl zone tidy %s` removes the order\n", plural(older, "older order", "older orders"), z.Name())
		}
		if err := c.allowForHold(ctx, d, z.Name(), verdicts, checkVerdicts(z.Name(), verdicts)); err != nil {
			return err
		}
		if len(hosts) == 0 {
			fmt.Fprintln(c.stderr, "wardenctl: note: managers can hide a node; compare the hosts with your own list, or use --hosts")
		}
		return nil
	})
	cmd.Flags().StringArrayVar(&named, "hosts", nil, "expect exactly the hosts with these `NAMES`, separated by commas")
	cmd.Flags().StringVar(&file, "hosts-file", "", "expect exactly the hosts in `FILE`, one name a line")
	cmd.Flags().StringVar(&format, "format", "", "format the output with a Go `TEMPLATE`, such as \"{{.Host}} {{.Pin}}\", or as \"json\"")
	return cmd
}

// verdictListing returns the table of "zone verify". Pure.
func verdictListing(verdicts []*signer.Verdict) listing {
	shown := []string{"Host", "Entry", "State", "Running", "Problems"}
	var rows []row
	for _, v := range verdicts {
		report, entry := v.Statement.GetReport(), ""
		if v.Statement != nil {
			entry = fmt.Sprint(report.GetLength())
		}
		rows = append(rows, row{"Host": v.Host, "Entry": entry, "State": string(v.State), "Running": strings.Join(v.Running, ", "), "Problems": strings.Join(v.Problems, "; "),
			"Pin": hex.EncodeToString(report.GetPin()), "Refusal": report.GetRefusal(), "Signed": v.Statement != nil, "OK": v.Well()})
	}
	return listing{fields: append(shown, "Pin", "Refusal", "Signed", "OK"), shown: shown, rows: rowsOf(rows)}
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
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "no node has answered"), "hosts join the zone with `wardenctl swarm join --guard PIN --guard-key FILE`")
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
	return warden.Hint(warden.Errorf(warden.CodeConflict, op, "%d of %s failed the check", len(hints), plural(len(verdicts), "host", "hosts")), strings.Join(slices.Compact(hints), "; "))
}
