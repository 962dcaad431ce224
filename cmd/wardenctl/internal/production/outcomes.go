package production

import (
	"cmp"
	"slices"

	"warden/internal/clients/browse"
	"warden/internal/clients/finding"
)

// This file has the checks of what happens, as opposed to what is set.

// problems reports what makes the status unwell, and its warnings.
func problems(f facts, add report) {
	states := browse.StatesByID(f.status.GetNodes())
	for _, found := range finding.Of(f.status) {
		// A missing backup key has its own check. A manager needs some seconds to notice a new key.
		lacksKey := len(f.cluster.GetBackupRecipients()) == 0 || states[found.About[finding.Node]].GetDuties().GetLackedBackupKey()
		if found.Severity == finding.Note || finding.KindOf(found) == finding.BackupFailing && lacksKey {
			continue
		}
		// No command mends a receiver or a disk, so the text says what the command is for.
		if d := add(cmp.Or(found.About[finding.Node], found.About[finding.Zone]), found); d.Command != "" {
			d.Text = found.Text + ". " + finding.KindOf(found).Remedies[0].Text
		}
	}
}

// duties reports the managers that write no backups, or whose metrics reach nobody.
func duties(f facts, add report) {
	states, hosts := browse.StatesByID(f.status.GetNodes()), map[*finding.Kind][]string{}
	for _, n := range f.nodes {
		note := func(k *finding.Kind, holds bool) {
			if holds && isManager(n) {
				hosts[k] = append(hosts[k], n.GetHostname())
			}
		}
		d := states[n.GetId()].GetDuties()
		isKnown := d != nil && states[n.GetId()].GetReachable()
		note(finding.SetupUnknown, !isKnown)
		note(finding.SetupNoSchedule, isKnown && !d.SchedulesBackups)
		note(finding.SetupNoMetrics, isKnown && !d.ServesMetrics)
		note(finding.SetupNotScraped, isKnown && d.ServesMetrics && !d.Scraped)
	}
	for _, k := range []*finding.Kind{finding.SetupNoSchedule, finding.SetupNoMetrics, finding.SetupNotScraped, finding.SetupUnknown} {
		slices.Sort(hosts[k])
		add("", k.New(hosts[k]))
	}
}

// volumeBackups reports the volumes that a task has used, and that nobody has backed up.
func volumeBackups(f facts, add report) {
	hosts := map[string]string{}
	for _, n := range f.nodes {
		hosts[n.GetId()] = n.GetHostname()
	}
	var names []string
	for _, v := range f.volumes {
		if v.GetBackedUpNs() == 0 && !v.GetFresh() && !v.GetRemoving() {
			names = append(names, v.GetName()+" on "+hosts[v.GetNodeId()])
		}
	}
	slices.Sort(names)
	add("", finding.SetupVolumeBackup.New(names))
}
