package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"warden"
	"warden/guard/signer"
)

// allowForHold returns the result of "zone verify" with the advice for a held cluster, whose honest
// managers send nothing to nodes. A failed check stays failed, because a hostile manager can claim
// a hold.
func (c *cli) allowForHold(ctx context.Context, d *daemon, zone string, verdicts []*signer.Verdict, result error) error {
	if cluster, err := d.clusterBasics(ctx); err != nil || !cluster.GetRestore().GetHeld() {
		return result
	}
	fmt.Fprintln(c.stderr, "wardenctl: note: the managers say that the cluster is held after a restore, so nodes get no entries and no task changes")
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
