package nodes

import (
	"slices"
	"strings"

	"warden/api"
	"warden/control/internal/report"
	"warden/store"
)

// ReportStolen adds the keys and files of compromised hosts to the list of what a thief can still
// use. v must show all zones.
func ReportStolen(r report.Status, v *store.View) {
	c := v.Cluster()
	root, hsm := map[rootState][]string{}, map[rootState][]string{}
	var unlock, further []string
	shown := 0
	for _, t := range v.Tombstones() {
		if t.Theft == nil {
			continue
		}
		had := v.ManagerKeys(t)
		inState, inHSM := stateOfRoots(c, had.GetRoots()), stateOfRoots(c, had.GetHsmRoots())
		root[inState] = append(root[inState], t.Hostname)
		hsm[inHSM] = append(hsm[inHSM], t.Hostname)
		if hadUnlockKey(c, had) {
			unlock = append(unlock, t.Hostname)
		}
		if t.Theft.Revoked {
			continue
		}
		if shown++; shown > report.ProblemsMax {
			further = append(further, t.Hostname)
			continue
		}
		r.Usable("any other credential that was on "+t.Hostname+" ("+otherCredentials(c, t, had)+")",
			"replace those that the host had, give `wardenctl swarm ca crl` to outside programs that trust node certificates, "+
				"and then run `wardenctl secret revoked --node "+t.Id+"`")
	}
	add := func(what string, hosts []string, step string) {
		if slices.Sort(hosts); len(hosts) > 0 {
			r.Usable(what+report.Some(hosts), step)
		}
	}
	add("any other credential that was on ", further, "their steps appear once you have done those above")
	for _, state := range []rootState{rootInUse, rootLeaving} {
		add("the root CA key, stolen from ", root[state], state.step(c))
		add("the root CA key in the HSM, or a CA that it has signed for ", hsm[state], state.step(c))
	}
	add("the unlock key, if it was entered on ", unlock, "run `wardenctl swarm unlock-key --rotate`")
}

// otherCredentials names what a compromised host may have had, and only an admin can declare ended.
func otherCredentials(c *api.Cluster, t *api.Tombstone, had *api.ManagerKeys) string {
	var kinds []string
	if len(had.GetHsmRoots()) > 0 {
		kinds = append(kinds, "the PIN of the HSM")
	}
	if hadOldRoot(c, had) {
		kinds = append(kinds, "an earlier root CA, which outside programs must stop trusting")
	}
	if markedLate(t) {
		kinds = append(kinds, "secrets that were removed before the theft was noticed")
	}
	// A tombstone does not say when its node joined, so this includes the nodes that joined later.
	if c.GetRestore() != nil && t.RemovedNs > c.Restore.KnownNs {
		kinds = append(kinds, "secrets that the restore has lost")
	}
	kinds = append(kinds, "passwords in variables, configs and volumes", "join tokens of other zones", hostFiles(t.WasManager))
	return strings.Join(kinds, "; ")
}
