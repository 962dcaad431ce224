package status

import (
	"strconv"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/report"
	"warden/internal/clients/finding"
)

// clearKeyGrace is how long a manager may take to replace a key that was stored in clear. It counts
// from the last change of the node's record.
const clearKeyGrace = 10 * time.Second

// sealFindings returns what nodes report about their sealed keys. Sealing is optional, so a node
// that does not ask for it has no finding. Pure.
func sealFindings(nodes []*api.Node, now time.Time) (found finding.List) {
	// Texts that a manager of an earlier release has stored were not checked.
	quote := func(text string) string { return strconv.Quote(warden.Cut(text, warden.LabelValueMax)) }
	var unreplaced []*api.Node
	byZone := map[string][]*api.Node{}
	for _, n := range nodes {
		seal := n.GetDescription().GetSeal()
		if seal.GetFailure() != "" {
			effect := "could not seal its key to the TPM"
			if seal.GetSealed() {
				effect = "may stay locked after a restart"
			}
			found.Add(finding.SealFailing, n, effect, quote(seal.GetFailure()))
		}
		if seal.GetClearKeyFile() != "" {
			found.Add(finding.ClearKeyFile, n, quote(seal.GetClearKeyFile()))
		}
		if seal.GetClearZoneKey() != "" {
			byZone[n.GetZone()] = append(byZone[n.GetZone()], n)
		}
		isRecent := now.Sub(time.Unix(0, n.GetMeta().GetUpdatedNs())).Abs() < clearKeyGrace
		if seal.GetSealed() && seal.GetKeyWasClear() && !isRecent {
			unreplaced = append(unreplaced, n)
		}
	}
	if len(unreplaced) > 0 {
		found.Add(finding.KeyWasClear, report.Hosts(unreplaced))
	}
	for zone, on := range byZone {
		found.Add(finding.ZoneKeyWasClear, zone, report.Hosts(on))
	}
	return report.PerNode(found.Sorted())
}
